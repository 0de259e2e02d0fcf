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
  nft list tables | grep -Ev ' (flotilla.*|firewalld)$' | while read -r _ table; do
    nft --json --terse "list table $table" || continue
    # Adds the elements of sets and maps, except addresses: a block list may have a million.
    nft --terse "list table $table" |
      awk '$1 == "set" || $1 == "map" { found = $1 " " $2 } $1 ~ /^type(of)?$/ && !/addr| hook / { print found }' |
      while read -r kind name; do
        nft --json "list $kind $table $name" || true
      done
  done | sed 's/^/nftables=/'
} 2>/dev/null
