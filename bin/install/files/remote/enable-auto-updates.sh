# shellcheck shell=sh
# Makes unattended-upgrades install updates daily, and leave the reboots to the fleet's UpdatePolicy.

set -e
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1

if ! command -v unattended-upgrade >/dev/null; then
  apt-get -qq update || true # the existing package lists may be enough
  apt-get -qqy --no-remove --no-install-recommends -o DPkg::Lock::Timeout=300 \
    -o Dpkg::Options::=--force-confold install unattended-upgrades
fi

cat >/etc/apt/apt.conf.d/99flotilla-auto-updates <<'CONFIG'
// Written by "flotilla machine auto-updates".
APT::Periodic::Enable "1";
APT::Periodic::Update-Package-Lists "1";
APT::Periodic::Unattended-Upgrade "1";
Unattended-Upgrade::Automatic-Reboot "false";
CONFIG
systemctl --quiet unmask apt-daily.timer apt-daily-upgrade.timer
systemctl --quiet enable --now apt-daily.timer apt-daily-upgrade.timer
sync -f /etc /usr /var/lib
