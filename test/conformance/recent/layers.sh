#!/usr/bin/env bash
# layers.sh NODE SCRIPT: writes base.tar with busybox, and server.tar with Node.js and the script, into the current
# directory.
set -euo pipefail
node=$1 script=$2

mkdir -p base/{bin,etc,tmp} server
cp /bin/busybox base/bin/
for name in $(/bin/busybox --list); do [ "$name" = busybox ] || ln -s busybox "base/bin/$name"; done

install -D "$node" server/usr/bin/node
# A conda-forge build loads its private libraries relative to the executable.
ldd "$node" | grep -o '/[^ ]*' | while read -r library; do
  install -D "$library" "server${library/#"${node%/*}"//usr/bin}"
done
cp "$script" server/
for name in base server; do tar cf "$name.tar" --owner=0 --group=0 -C "$name" .; done
