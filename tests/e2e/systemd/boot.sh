#!/bin/bash
# Usage: boot.sh DIRECTORY NAME PYTHON. Runs as PID 1 of new namespaces, and becomes the systemd of a machine called NAME.
# The Python with the prefix PYTHON is in /opt/python, since the service can't read home directories.
# Its root is an overlay of this machine's, whose changes go to memory. It has no devices, and can't set the kernel.
set -euo pipefail
[ $$ = 1 ]
cd "$1"
mount -t tmpfs none .
cd "$1"
mkdir changes work root
mount -t overlay overlay -o lowerdir=/,upperdir=changes,workdir=work root
cp --remove-destination /etc/hosts root/etc/hosts
cd root
mkdir -p opt/python
mount --bind -o ro "$3" opt/python
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 none run
mount -t tmpfs -o mode=755 none dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev
mkdir dev/pts dev/shm .old
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
hostname "$2"
pivot_root . .old
cd /
umount --lazy /.old

# Nothing starts but the journal.
rm -rf /etc/systemd/system/* /lib/systemd/system/*.wants /etc/hostname /{etc,opt,var/lib}/balsadb
find /lib/systemd/system-generators -type f ! -name '*fstab*' -delete
: > /etc/fstab
printf '[Unit]\nWants=systemd-journald.service\n' > /etc/systemd/system/test.target
printf '[Journal]\nReadKMsg=no\nAudit=\n' > /etc/systemd/journald.conf
ln -s /dev/null /etc/systemd/system/systemd-journald-audit.socket
exec env -i container=other setpriv \
    --bounding-set -sys_module,-sys_time,-sys_rawio,-sys_boot,-syslog,-audit_control,-audit_read \
    /lib/systemd/systemd --unit=test.target
