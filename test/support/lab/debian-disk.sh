#!/usr/bin/env bash
# debian-disk.sh TREE ext4|xfs [REPOSITORY PACKAGE...]: builds a sparse root file system image from TREE, once, and prints
# its path. The packages are installed from the directory of debian-repository.sh. Unlike in TREE, dpkg syncs its files.
set -euo pipefail
tree=$1 type=$2
shift 2
image=$tree-disk-$({ cat "${BASH_SOURCE[0]}" && echo "${*:2}"; } | sha256sum | cut -c 1-8).$type

install_packages() {
  local root=$1 repository=$2
  shift 2
  mount -t proc proc "$root/proc"
  mount -o bind,ro "$repository" "$root/mnt"
  echo 'deb [trusted=yes] file:/mnt ./' >"$root/etc/apt/sources.list.d/build.list"
  install -m 755 <(printf '#!/bin/sh\nexit 101\n') "$root/usr/sbin/policy-rc.d"
  local inside=(env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive chroot "$root")
  "${inside[@]}" apt-get -qq update
  "${inside[@]}" apt-get -qqy --no-install-recommends install "$@"
  rm "$root"/{etc/apt/sources.list.d/build.list,usr/sbin/policy-rc.d}
  # `machine init` disables Debian's HAProxy only if it installs that package itself.
  rm -f "$root/etc/systemd/system/multi-user.target.wants/haproxy.service"
}

# Runs in namespaces of its own, so that no mount or process outlives it.
populate() {
  local image=$1 tree=$2 root=$1.root
  shift 2
  mount --mkdir -o loop "$image" "$root"
  cp -a "$tree/." "$root"
  if (($# > 1)); then install_packages "$root" "$@"; fi
  sed -i /force-unsafe-io/d "$root"/etc/dpkg/dpkg.cfg.d/*
  umount --recursive "$root"
  rmdir "$root"
}

exec 9>"$image.lock"
flock 9
if [[ ! -e $image ]]; then
  rm -f "$image.new"
  truncate --size 32G "$image.new"
  case $type in
    # The checksum seed lets each copy get its own UUID without a rewrite of all metadata.
    ext4) mkfs.ext4 -q -e remount-ro -i 131072 -J size=64 -O metadata_csum_seed -E assume_storage_prezeroed=1 "$image.new" ;;
    xfs) mkfs.xfs -q "$image.new" ;;
  esac >&2
  export -f populate install_packages
  unshare --mount --net --pid --fork --kill-child bash -euc 'populate "$@"' - "$image.new" "$tree" "$@" >&2
  mv "$image.new" "$image"
fi
echo "$image"
