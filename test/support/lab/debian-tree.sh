#!/usr/bin/env bash
# debian-tree.sh [CODENAME]: builds a minimal Debian tree from the host's apt mirror, once, and prints its directory.
# Like a new server, it has systemd, D-Bus, ip and apt, but no Node.js. Its only apt repository is a local directory.
# For the host's release, which is the default, that has etcd-server, so test hosts can install it without a network.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

host_codename=$(. /etc/os-release && echo "$VERSION_CODENAME")
codename=${1:-$host_codename}
tree=$PWD/node_modules/.cache/debian-$codename

mirror() {
  apt-get indextargets --format '$(REPO_URI) $(CODENAME) $(COMPONENT)' 'Created-By: Packages' |
    awk -v codename="$host_codename" '$2 == codename && $3 == "main" { print $1; exit }'
}

# A repository is a directory with a package index.
add_packages() {
  local folder=$1/srv/packages file
  mkdir -p "$folder"
  (cd "$folder" && apt-get -q download etcd-server)
  for file in "$folder"/*.deb; do
    dpkg-deb --field "$file"
    printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "${file##*/}" "$(stat -c %s "$file")" "$(sha256sum <"$file" | cut -d' ' -f1)"
  done >"$folder/Packages"
  chroot "$1" apt-get -q update
}

make() {
  local new=$1 from
  from=$(mirror)
  if [[ -z $from ]]; then apt-get -q update && from=$(mirror); fi
  mmdebstrap --quiet --mode=root --variant=minbase --include=systemd-sysv,dbus,iproute2 --dpkgopt=force-unsafe-io \
    "$codename" "$new" "deb $from $codename main"
  echo 'deb [trusted=yes] file:/srv/packages ./' >"$new/etc/apt/sources.list"
  if [[ $codename == "$host_codename" ]]; then add_packages "$new"; fi
  # Update and disk trim timers are useless on short-lived hosts.
  rm -rf "$new"/etc/systemd/system/timers.target.wants "$new"/etc/{resolv.conf,hostname}
}

mkdir -p "${tree%/*}"
exec 9>"$tree.lock"
flock 9
if [[ ! -d $tree ]]; then
  rm -rf "$tree".new
  make "$tree.new" >&2
  mv "$tree.new" "$tree"
fi
echo "$tree"
