# shellcheck shell=sh
# Usage: facts.sh PACKAGE...
# Prints what the checks need to know about a host, and for each package the version that is installed, or else the one
# that apt would install. bin/install/remote/checks/facts.ts describes the fields.

# The order in which systemd's services search for programs.
PATH=/usr/local/sbin:/usr/local/bin:$PATH
APT_UPDATE_SECONDS=120

# Prints nothing if the program is missing. It may have been installed without the package.
installed_version() {
  case $1 in
    etcd-server)
      etcd=$(sed -n 's/^FLOTILLA_ETCD_BINARY=//p' /etc/flotilla/server.env | tr -d '"')
      "${etcd:-etcd}" --version
      ;;
    docker.io) dockerd --version ;;
    haproxy) haproxy -v ;;
    wireguard-tools) wg --version ;;
    wireguard-go) wireguard-go --version ;;
  esac 2>/dev/null | grep -Eo '[0-9]+\.[0-9]+\.[0-9]+' | head -n 1
}

candidate_version() {
  apt-cache -c "$apt_config" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= policy "$1" |
    sed -En 's/^ +Candidate: ([0-9]+:)?([0-9.]+).*/\2/p'
}

# A new host often has no package lists. They are downloaded into a temporary directory, without apt's hooks.
download_lists() {
  directory=$(mktemp -d /var/tmp/flotilla-lists.XXXXXX) || return
  trap 'rm -rf "$directory"' EXIT
  trap 'exit 1' HUP PIPE TERM
  chmod 755 "$directory" # apt downloads as the user _apt
  mkdir -p "$directory/lists/partial"
  apt_config=$directory/apt.conf
  cat >"$apt_config" <<CONFIG
#clear APT::Update;
APT::Update::Error-Mode "any";
Acquire::Languages "none";
Dir::State::Lists "$directory/lists";
Dir::Cache "$directory";
CONFIG
  timeout "$APT_UPDATE_SECONDS" apt-get -qq -c "$apt_config" update >/dev/null
}

print_version() {
  version=$(installed_version "$1")
  if [ -n "$version" ]; then
    echo "package=$1 installed $version"
    return
  fi
  version=$(candidate_version "$1")
  if [ -z "$version" ] && [ "$apt_config" = /dev/null ]; then
    download_lists || echo hasAptFailed=yes
    version=$(candidate_version "$1")
  fi
  if [ -n "$version" ]; then echo "package=$1 available $version"; fi
}

# A container cannot see the modules of its host, so the last resort is a device in a temporary namespace.
has_kernel_wireguard() {
  [ -d /sys/module/wireguard ] || modprobe --dry-run wireguard || unshare --net ip link add wg0 type wireguard
}

echo "machineId=$(cat /etc/machine-id)"
echo "bootId=$(cat /proc/sys/kernel/random/boot_id)"
echo "addresses=$(hostname --all-ip-addresses)"
sed 's/^/route=/' /proc/net/route
for path in /usr /var/lib /var/tmp; do
  echo "freeMiB=$path $(df -BM --output=avail "$path" | tr -dc 0-9)"
done
if [ -e /etc/flotilla/pki/machine.key ]; then echo hasMachineKey=yes; fi
if [ -e /snap/docker/current ]; then echo hasDockerSnap=yes; fi
if has_kernel_wireguard 2>/dev/null; then echo hasKernelWireguard=yes; fi
if (: </dev/net/tun) 2>/dev/null; then echo hasTun=yes; fi

apt_config=/dev/null
for package in "$@"; do
  print_version "$package"
done
