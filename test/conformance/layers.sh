#!/usr/bin/env bash
# layers.sh DIRECTORY: writes the layers of the substitute images as NAME.tar into the current directory. DIRECTORY is
# that of build.sh.
set -euo pipefail
WORK=$1 SOURCE=$1/gopath/src/k8s.io/kubernetes
packages=(busybox-static bind9-dnsutils netcat-openbsd curl iproute2)
dpkg -s "${packages[@]}" >/dev/null 2>&1 || { echo "the images need: apt install ${packages[*]}" >&2; exit 1; }

# copy_program LAYER PATH [NAME]: copies a program of this host, with its libraries.
copy_program() {
  install -D "$2" "$1/usr/bin/${3:-$(basename "$2")}"
  ldd "$2" | grep -o '/[^ ]*' | while read -r library; do install -D "$library" "$1$library"; done
}

mkdir -p base/{bin,etc,tmp,root,var/log,usr/bin} tools/{bin,etc,uploads} web/usr/local/apache2/htdocs
chmod 1777 base/tmp
cp /bin/busybox base/bin/
for name in $(/bin/busybox --list); do [ "$name" = busybox ] || ln -s busybox "base/bin/$name"; done
printf 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n' >base/etc/passwd
printf 'root:x:0:\nnogroup:x:65534:\n' >base/etc/group
printf '#!/bin/sh\ntrap "exit 0" TERM INT\n[ $# = 0 ] && set sleep 86400\n"$@" &\nwait\n' >base/pause && chmod +x base/pause
for name in bash curl dig getent ss; do copy_program tools "$(command -v $name)"; done
copy_program tools /bin/nc.openbsd nc
# Debian's busybox sh would prefer its own nc.
ln -s /usr/bin/bash tools/bin/sh && ln -s /usr/bin/bash tools/bin/bash && ln -s agnhost tools/agnhost-2
echo 'hosts: files dns' >tools/etc/nsswitch.conf
cp "$WORK/bin/agnhost" "$SOURCE"/test/images/agnhost/porter/localhost.{crt,key} tools/
echo '<html><body><h1>It works!</h1></body></html>' >web/usr/local/apache2/htdocs/index.html
for name in nautilus kitten; do cp -r "$SOURCE/test/images/$name/html" $name; done
install -D -m 6755 "$WORK/bin/nonewprivs" nnp/usr/local/bin/nnp
for name in *; do tar cf "$name.tar" --owner=0 --group=0 -C "$name" .; done
