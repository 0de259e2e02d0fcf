# shellcheck shell=sh
# Prints the rules of each firewall as KIND=LINE. bin/install/remote/checks/firewalls.ts reads them.

{
  # "ufw status" creates a lock file, so it is not run for a disabled firewall.
  if iptables-save | grep -q '^-A INPUT -j ufw-'; then
    ufw status verbose | sed 's/^/ufw=/'
  fi
  if systemctl --quiet is-active firewalld; then
    uplink=$(awk '$2 == "00000000" { print $1; exit }' /proc/net/route)
    zone=$(firewall-cmd --get-zone-of-interface="$uplink") || zone=$(firewall-cmd --get-default-zone) || true
    firewall-cmd --zone="$zone" --list-all | sed 's/^/firewalld=/'
  fi
  iptables-save | sed -n '/^\*filter/,/^COMMIT/s/^/iptables=/p'
  nft list tables | grep -Ev ' (flotilla.*|firewalld)$' | while read -r table; do
    # A block list may have a million elements.
    nft "list $table" | grep -Ev '^\s+[0-9a-f]+[.:]' | sed 's/^/nftables=/'
  done
} 2>/dev/null
