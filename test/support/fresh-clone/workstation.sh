#!/usr/bin/env bash
# workstation.sh NODE_PREFIX NPM_DIRECTORY UID LOCALE
# Sets up the mount and network namespaces of workstation.ts, prints "ready", and keeps them until it is stopped.
# It runs in a temporary directory whose subdirectory "home" becomes /home.
set -euo pipefail
umask 022
readonly node_prefix=$1 npm_directory=$2 uid=$3 locale=$4

# Relative paths keep working after a mount has covered the temporary directory.
bind() { mount --no-canonicalize --rbind "$1" "$2"; }

add_node() {
  mkdir -p home/programs/{bin,node,npm}
  bind "$node_prefix" home/programs/node
  bind "$npm_directory" home/programs/npm
  ln -s ../node/bin/node home/programs/bin/node
  ln -s ../npm/bin/npm-cli.js home/programs/bin/npm
}

add_locale() {
  cp -a /usr/lib/locale locales
  localedef --no-archive --inputfile="${locale%.*}" --charmap="${locale#*.}" "./locales/$locale"
  bind locales /usr/lib/locale
}

# conda-forge's OpenSSL reads its configuration from the original prefix. That file may be missing, but not forbidden.
hide_private_parents() {
  local directory=$node_prefix
  while [[ $directory != / ]]; do
    if [[ $(stat -c %A "$directory") != *[xt] ]]; then mount -t tmpfs none "$directory"; fi
    directory=$(dirname "$directory")
  done
}

# This comes before the mounts, through which it would change the host's files.
chown -R "$uid:$uid" home
add_node
add_locale
mkdir -m 1777 tmp
hide_private_parents
bind home /home
bind tmp /tmp
ip link set lo up

echo ready
exec sleep infinity
