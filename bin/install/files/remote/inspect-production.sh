# shellcheck shell=sh
# Prints what `flotilla status --production` needs to know about a host, as NAME=VALUE lines. Changes nothing.
# A value that cannot be determined is empty. bin/production/hosts.ts describes the fields.

# Usage: apt_setting NAME[/TYPE] DEFAULT
apt_setting() {
  value=$2
  eval "$(apt-config shell value "$1")"
  echo "$value"
}

installs_updates() {
  command -v unattended-upgrade >/dev/null || return
  for setting in 'Enable 1' 'Update-Package-Lists 0' 'Unattended-Upgrade 0'; do
    [ "$(apt_setting "APT::Periodic::${setting% *}" "${setting#* }")" != 0 ] || return
  done
  systemctl --quiet is-active apt-daily.timer && systemctl --quiet is-active apt-daily-upgrade.timer
}

data=/var/lib/flotilla
[ -d "$data" ] || data=/var/lib
echo "cores=$(nproc)"
echo "memoryKiB=$(grep '^MemTotal:' /proc/meminfo | tr -dc 0-9)"
echo "diskKiB=$(df -k --output=size "$data" | sed 1d | tr -dc 0-9)"
echo "clockSynchronized=$(timeout 10 timedatectl show --property NTPSynchronized --value)"

for service in flotilla-agent flotilla-server flotilla-controllers; do
  systemctl --quiet is-active "$service" || continue
  echo "activeService=$service"
  systemctl --quiet is-enabled "$service" || echo "disabledService=$service"
done

# The machines of `flotilla up` have a unit of the same name, without this variable.
if systemctl show --property Environment flotilla-agent | grep -q FLOTILLA_DRIVER=; then echo hasPackagedUnit=true; fi
pid=$(systemctl show --property MainPID --value flotilla-agent)
if [ "${pid:-0}" != 0 ]; then
  echo "nodeVersion=$("/proc/$pid/exe" --version | sed -n 's/^v//p')"
fi

if command -v apt-config >/dev/null; then
  echo hasApt=true
  if installs_updates; then echo installsUpdates=true; fi
  echo "rebootsItself=$(apt_setting Unattended-Upgrade::Automatic-Reboot/b false)"
fi
