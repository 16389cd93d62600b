#!/bin/sh
# Stands in for a libvirt without machines, and keeps the networks that it is given in ../vagrant/networks.
set -eu
case "$3" in
    pool-list) echo default ;;
    net-define) cp "$4" "${0%/*}/../vagrant/networks/$(sed -n 's|.*<name>\([^<]*\)</name>.*|\1|p' "$4").xml" ;;
    net-dumpxml) echo "error: failed to get network '$4'" >&2; exit 1 ;;
    list | net-list | net-start | vol-list) ;;
    *) echo "unexpected: virsh $*" >&2; exit 1 ;;
esac
