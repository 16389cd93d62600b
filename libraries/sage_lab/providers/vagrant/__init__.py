"""The Vagrant provider: virtual machines on libvirt."""
