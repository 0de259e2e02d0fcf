#!/usr/bin/env bash
# Makes a plain Debian of this host's release, from the mirror that this host's apt is set to, once: its folder is printed.
# An administrator has it as a new server: systemd, D-Bus, ip and apt, no Node.js. apt knows one repository, a folder, with
# etcd-server in it, so hosts of the tests install that without a network.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

codename=$(. /etc/os-release && echo "$VERSION_CODENAME")
tree=$PWD/node_modules/.cache/debian-$codename

mirror() {
  apt-get indextargets --format '$(REPO_URI) $(CODENAME) $(COMPONENT)' 'Created-By: Packages' |
    awk -v codename="$codename" '$2 == codename && $3 == "main" { print $1; exit }'
}

# A repository is a folder with a list of its packages.
add_packages() {
  local folder=$1/srv/packages file
  mkdir -p "$folder"
  (cd "$folder" && apt-get -q download etcd-server)
  for file in "$folder"/*.deb; do
    dpkg-deb --field "$file"
    printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "${file##*/}" "$(stat -c %s "$file")" "$(sha256sum <"$file" | cut -d' ' -f1)"
  done >"$folder/Packages"
  echo 'deb [trusted=yes] file:/srv/packages ./' >"$1/etc/apt/sources.list"
  chroot "$1" apt-get -q update
}

make() {
  local new=$1 from
  from=$(mirror)
  if [[ -z $from ]]; then apt-get -q update && from=$(mirror); fi
  mmdebstrap --quiet --mode=root --variant=minbase --include=systemd-sysv,dbus,iproute2 --dpkgopt=force-unsafe-io \
    "$codename" "$new" "deb $from $codename main"
  add_packages "$new"
  # Timers that look for updates and trim disks are of no use to hosts that live for a minute.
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
