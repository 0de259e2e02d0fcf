# shellcheck shell=sh
# Usage: set-aside-etcd.sh [NEW_ADDRESS]
# Stops the server and moves its etcd data aside. Also reports the data that earlier runs have moved.

data=/var/lib/flotilla
settings=/etc/flotilla/server.env

lock_host
systemctl stop flotilla-server
# With this setting, 0.4.0 would create a new fleet if it started before the join.
sed -i '/^FLOTILLA_CLUSTER_INIT=/d' $settings
# Without the member file, a second run could not detect that the saved address is outdated.
if [ -n "$1" ]; then sed -i '/^FLOTILLA_ADVERTISE_HOST=/d' $settings; fi
sync $settings /etc/flotilla
[ -d $data ] || exit 0

aside=$data/etcd.old-$(date -u +%Y%m%dT%H%M%SZ)
if [ -n "$(ls -A $data/etcd)" ]; then mv -T $data/etcd "$aside"; fi
if [ -e $data/etcd-member.json ]; then
  mkdir -p "$aside"
  mv $data/etcd-member.json "$aside"
fi
sync $data

for kept in "$data"/etcd.old-*; do
  if [ -d "$kept/member" ]; then progress "its old etcd data is kept in $kept; delete it once the fleet is healthy"; fi
done
