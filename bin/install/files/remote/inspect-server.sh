# shellcheck shell=sh
# Prints the state of a server with a managed etcd, and nothing on any other host.
# bin/install/remote/repair/state.ts describes the fields. The host may run an earlier release.

data=/var/lib/flotilla
settings=/etc/flotilla/server.env
run=/run/flotilla-server

grep -Eqs '^FLOTILLA_STORE="?etcd' $settings || exit 0
if grep -q '^FLOTILLA_ETCD_ENDPOINTS=' $settings; then exit 0; fi

echo hasManagedEtcd=yes
echo "addresses=$(hostname --all-ip-addresses)"
echo "member=$(tr -d '\n' <$data/etcd-member.json)"
if [ -n "$(ls $data/etcd/member/wal)" ] && [ -s $data/pki/ca.key ]; then echo hasData=yes; fi
if [ -e $data/etcd/damaged ]; then echo isMarkedDamaged=yes; fi
if [ -e $data/etcd/removed ]; then echo isMarkedRemoved=yes; fi

# After a downgrade, the directory remains but is no longer updated.
if [ -d $run ] && [ -n "$(systemctl show -P RuntimeDirectory flotilla-server)" ]; then
  echo "lastError=$(cat $run/last-error)"
  if [ "$(cat $run/serving)" = "$(systemctl show -P MainPID flotilla-server)" ]; then echo isServing=yes; fi
else
  outcome=$(journalctl -b -u flotilla-server -o cat | grep -E '^(flotilla|ready): ' | tail -n 1)
  case $outcome in
    flotilla:*) echo "lastError=${outcome#flotilla: }" ;;
    *) if systemctl --quiet is-active flotilla-server; then echo isServing=yes; fi ;;
  esac
fi
