#!/bin/sh
# A second SSH server, for the lab's own commands: no fault of the cluster's SSH server touches it.
# It starts once it has its keys, host_key and authorized_keys in /etc/sage-lab.
set -eu
: "${SAGE_LAB_LISTEN:?address and port}"

own=/etc/sage-lab
units=/etc/systemd/system
install -d -m 755 "$own" "$units/multi-user.target.wants" "$units/ssh.service.d"
cat >"$own/sshd_config" <<END
ListenAddress $SAGE_LAB_LISTEN
HostKey $own/host_key
AuthorizedKeysFile $own/authorized_keys
PidFile none
PasswordAuthentication no
UsePAM no
UseDNS no
MaxSessions 200
MaxStartups 200:30:400
END
cat >"$units/sage-lab.service" <<END
[Unit]
Description=SSH server for the lab's own commands
Before=ssh.service
ConditionPathExists=$own/host_key

[Service]
ExecStart=/usr/sbin/sshd -D -f $own/sshd_config
Type=notify
RuntimeDirectory=sshd
RuntimeDirectoryPreserve=yes
OOMScoreAdjust=-1000
END
ln -sf "$units/sage-lab.service" "$units/multi-user.target.wants/"
# A fault ends the cluster's SSH server, and only its healing starts it again. Both servers need /run/sshd.
printf '[Service]\nRestart=no\nRuntimeDirectoryPreserve=yes\n' >"$units/ssh.service.d/restart.conf"
if [ -d /run/systemd/system ]; then   # not while a box is built, nor before the first boot
    systemctl daemon-reload
fi

# Did it take?
test -e "$units/multi-user.target.wants/sage-lab.service"
