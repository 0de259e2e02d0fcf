#!/usr/bin/env bash
# Builds the Debian package and the archive for one architecture. Both contain Node.js.
set -euo pipefail
umask 022

usage() {
  cat <<'USAGE'
usage: npm run package [-- [--arch ARCH] [--node PATH]]

  --arch ARCH   amd64 or arm64 (default: this host's); another architecture needs its Node.js in --node
  --node PATH   the Node.js executable to embed (default: $PACKAGE_NODE, or the one on PATH); use a maintained LTS release

environment:
  OUT=DIR            output directory (default: dist/package)
  FAST=1             compress less, for tests
  NODE_LICENSE=FILE  the license of that Node.js, if it is not installed with it

example:
  micromamba create -y -p ~/node24 -c conda-forge nodejs=24
  npm run package -- --node ~/node24/bin/node
  npm run package -- --arch arm64 --node ~/node-v24.11.0-linux-arm64/bin/node
USAGE
}

if [[ $(uname -s) != Linux ]] || ! command -v dpkg-deb >/dev/null; then
  cat >&2 <<'ERROR'
error: building the package requires Linux with dpkg, because it embeds this host's Node.js.
Run "npm run package" in a clone on a Debian or Ubuntu host or container that has the architecture of your hosts.
Then copy the .deb file to dist/package here, or pass it with --package.
ERROR
  exit 1
fi

node=${PACKAGE_NODE:-node} arch=$(dpkg --print-architecture)
options=$(getopt -n error -o h -l arch:,node:,help -- "$@") && eval "set -- $options" || set -- invalid
while [[ $* != -- ]]; do
  case $1:${2:-} in
    --node:*) node=$2 && shift 2 ;;
    --arch:amd64 | --arch:arm64) arch=$2 && shift 2 ;;
    --help:* | -h:*) usage && exit 0 ;;
    *) usage >&2 && exit 2 ;;
  esac
done
# npm runs scripts in the project's root, and records the caller's directory.
[[ $node != */* || $node == /* ]] || node=${INIT_CWD:-$PWD}/$node
# A version manager's shim reveals the executable. One for another architecture may not run here.
node=$("$node" -p process.execPath 2>/dev/null || echo "$node")

cd "$(dirname "${BASH_SOURCE[0]}")/../.."

out=${OUT:-dist/package}
version=$(node -p 'require("./package.json").version')
if [[ -n ${FAST:-} ]]; then deb=(-Zzstd -z1) gzip=-1; else deb=(-Zxz) gzip=-9; fi

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
lib=$root/usr/lib/flotilla

# npm installs lmdb's addon only for this host's architecture. Another one is downloaded in the locked version.
add_store_addon() {
  local system=linux-${arch/amd64/x64} archive
  mkdir -p "$lib/prebuilds/$system"
  if [[ -d prebuilds/$system ]]; then cp -r "prebuilds/$system" "$lib/prebuilds/" && return; fi
  local locked="require('./package-lock.json').packages['node_modules/@lmdb/lmdb-$system']"
  archive=$root/$(npm pack --loglevel=error --prefer-offline --pack-destination "$root" "@lmdb/lmdb-$system@$(node -p "$locked.version")")
  [[ $(node -p "'sha512-' + crypto.hash('sha512', fs.readFileSync(process.argv[1]), 'base64')" "$archive") == "$(node -p "$locked.integrity")" ]] ||
    { echo "error: ${archive##*/} does not match package-lock.json; check your npm registry" >&2 && exit 1; }
  tar -xzf "$archive" -C "$lib/prebuilds/$system" --strip-components=1 --no-same-owner package/node.{abi115,napi}.glibc.node
  rm "$archive"
}

# /usr/lib/flotilla is self-contained; the archive contains only this directory.
fill_lib_directory() {
  mkdir -p "$lib"/{dist,licences,manifests}
  cp -r dist/*.js dist/package.json dist/console dist/files "$lib/dist/"
  cp -r manifests/* "$lib/manifests/"
  cp -r --parents README.md CONTRIBUTING.md SECURITY.md test/README.md docs "$lib/"
  rm -r "$lib/dist/files/install/deb"
  # Earlier releases and their documented steps use these paths. dpkg would not replace the directories with links.
  cp -r "$lib"/dist/files/* "$lib/manifests/"
  cp LICENSE "$lib/licences/flotilla.txt"
  cat dist/*.LEGAL.txt >"$lib/licences/packages.txt"
  libnode=$(node bin/scripts/embed-node.mjs "$node" "$arch" "$lib")
  [[ -z $libnode ]] || echo "note: this Node.js is Debian's, so the package and the archive need $libnode on the host" >&2
  add_store_addon
  # The lmdb addon determines the minimum libc version.
  depends="libc6 (>= 2.34), libstdc++6 (>= 11), systemd (>= 249), dbus${libnode:+, $libnode}"
  node bin/scripts/check-libraries.mjs "$lib" "$depends"
  local strip=strip
  [[ $arch == "$(dpkg --print-architecture)" ]] || strip=$(sed 's/arm/aarch/; s/amd/x86_/' <<<"$arch")-linux-gnu-strip
  if command -v "$strip" >/dev/null; then
    "$strip" "$lib/node" "$lib"/prebuilds/*/*.node
    # The libraries that some builds of Node.js come with.
    find "$lib" -name 'lib*.so*' -exec "$strip" {} +
  else
    echo "warning: $strip (binutils) is not installed, so the packages are larger" >&2
  fi
  # Only the embedded Node.js can create its snapshot, and the host may upgrade Debian's libnode.
  if [[ -z $libnode && $arch == "$(dpkg --print-architecture)" ]]; then
    bash bin/scripts/add-launcher.sh "$lib"
  else
    bash bin/scripts/add-launcher.sh "$lib" --no-precompile
  fi
}

# "flotilla upgrade" compares the formats of two packages to learn whether a server can roll back.
store_format() { grep -oP '^export const FORMAT = \K\d+' "api-server/store/$1"; }

# The files in /usr/lib identify a build (installed-build.sh), but V8's output differs between runs.
move_precompiled_code() {
  local file target=$root/usr/libexec/flotilla
  for file in "$lib"/node.snapshot{,.cksum} "$lib"/dist/*.cache; do
    [[ -f $file ]] || continue
    mkdir -p "$target"
    mv "$file" "$target/"
    ln -sr "$target/${file##*/}" "$file"
  done
}

# Adds the Debian packaging.
# wireguard-tools recommends wireguard-modules, for which apt would install a kernel unless this package provided it.
fill_package() {
  local doc=$root/usr/share/doc/flotilla
  mkdir -p "$root"/{DEBIAN,usr/{bin,lib/systemd/system}} "$doc"
  ln -s ../lib/flotilla/flotilla "$root/usr/bin/flotilla"
  ln -s ../../../lib/flotilla/docs "$doc/manual"
  ln -s ../../../lib/flotilla/manifests "$doc/examples"
  cp dist/files/install/*.service "$root/usr/lib/systemd/system/"
  install -D -m 644 manifests/install/network-manager.conf "$root/usr/lib/NetworkManager/conf.d/flotilla.conf"
  # A link instead of a conffile, about which dpkg could prompt during an unattended upgrade.
  mkdir -p "$root/etc/needrestart/conf.d"
  ln -s /usr/lib/flotilla/manifests/install/needrestart.conf "$root/etc/needrestart/conf.d/flotilla.conf"
  { cat LICENSE && printf '\nLicenses of bundled software: /usr/lib/flotilla/licences\n'; } >"$doc/copyright"
  install -m 755 dist/files/install/deb/* "$root/DEBIAN/"
  cat >"$root/DEBIAN/control" <<CONTROL
Package: flotilla
Version: $version
Architecture: $arch
Maintainer: Flotilla <flotilla@example.invalid>
Installed-Size: $(du -sk "$root/usr" | cut -f1)
Depends: $depends
Recommends: iproute2, nftables, conntrack, wireguard-tools, wireguard-go, haproxy, restic, rsync, attr, openssh-client, ca-certificates, docker.io | docker-ce
Suggests: etcd-server
Provides: wireguard-modules (= 1.0.0)
Flotilla-Store-Formats: embedded=$(store_format embedded/format.ts) etcd=$(store_format etcd/layout.ts)
Flotilla-Upgrade-Controller: yes
Section: admin
Priority: optional
Description: runs a fleet of Linux machines like one
 The API server, the controllers and the node agent, with an embedded Node.js.
CONTROL
}

mkdir -p "$out"
fill_lib_directory
tar -C "$root/usr/lib" --owner=0 --group=0 --sort=name -c flotilla | gzip "$gzip" >"$out/flotilla-$version-$arch.tar.gz"
move_precompiled_code
fill_package
dpkg-deb --build --root-owner-group "${deb[@]}" "$root" "$out/flotilla_${version}_$arch.deb" >/dev/null
ls "$out/flotilla-$version-$arch.tar.gz" "$out/flotilla_${version}_$arch.deb"
