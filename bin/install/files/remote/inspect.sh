# shellcheck shell=sh
# Usage: inspect.sh ADMIN_KUBECONFIG
# Prints the host's state as NAME=VALUE lines. bin/install/remote/host.ts describes the fields.

[ -d /run/systemd/system ] || fail 'this host does not run systemd'
command -v dpkg >/dev/null || fail 'this host has no dpkg: unpack the archive on it, and use "flotilla join"'
lock_host

echo "hostname=$(uname -n)"
echo "architecture=$(dpkg --print-architecture)"
if command -v etcd >/dev/null; then echo hasEtcd=yes; fi

# Prints nothing for a package that is only partly installed.
dpkg-query --status flotilla | sed -n '/^Status: [a-z]* ok installed$/,$s/^Version: /version=/p'
echo "build=$(installed_build)"

admin_kubeconfig=/dev/null
if systemctl --quiet is-enabled flotilla-server && [ ! -e /var/lib/flotilla/etcd/removed ]; then
  echo isServer=yes
  if [ -e "$1" ]; then
    echo hasAdminKubeconfig=yes
    admin_kubeconfig=$1
  fi
fi

# The agent's kubeconfig may be missing. If both exist, the server's CA is printed last and takes precedence.
cat /etc/flotilla/kubeconfig "$admin_kubeconfig" | sed -n \
  -e 's/^- name: "machine:\(.*\)"$/machineName=\1/p' \
  -e 's/^ *certificate-authority-data: /ca=/p'
