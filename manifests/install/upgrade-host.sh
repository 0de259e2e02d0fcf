#!/bin/bash
# The part of "flotilla upgrade" that runs on a host, as root. The client sends this text, and provides it in $script.
# A rollback uses only bash, dpkg and systemd, so it works whatever state the new package is in.
set -uo pipefail
umask 022
export LC_ALL=C DEBIAN_FRONTEND=noninteractive PATH=/usr/sbin:/usr/bin:/sbin:/bin

# Not in /var/lib/flotilla, where the sandboxed server could replace what root runs.
state=/var/lib/flotilla-upgrade
work=$state/work
unit=flotilla-upgrade.service
# Exists exactly while an upgrade is in progress.
unit_file=/etc/systemd/system/$unit

field() { dpkg-query --show --showformat="\${$1}" flotilla 2>/dev/null; }
fail() { echo "$*" && exit 1; }

active_services() {
  for name in flotilla-{server,controllers,agent,names}; do
    if systemctl --quiet is-active "$name"; then echo "$name"; fi
  done
}

# inspect VERSION: prints KEY=VALUE lines, and changes nothing.
inspect() {
  local services version order=newer store=etcd
  services=$(active_services | xargs)
  echo "services=$services"
  if [[ -e $unit_file ]]; then echo 'busy=true'; fi
  [[ -n $services && $(systemctl show -P ExecStart $services) == *path=/usr/bin/flotilla\ * && -w /usr ]] || return 0
  version=$(field Version) || return 0
  if dpkg --compare-versions "$version" lt "$1"; then order=older; fi
  if dpkg --compare-versions "$version" eq "$1"; then order=same; fi
  if [[ -d /var/lib/flotilla/store ]]; then store=embedded; fi
  printf '%s\n' "version=$version" "order=$order" "status=$(field Status)" "store=$store" "hostname=$HOSTNAME" \
    "architecture=$(dpkg --print-architecture)" "formats=$(field Flotilla-Store-Formats)" "addresses=$(hostname -I)"
}

# Keeps the reserve below which the agent evicts pods.
require_space() {
  local size free
  read -r size free < <(df --output=size,avail -BM "$1" | tail -n 1 | tr -d M)
  local needed=$(($2 + (size < 10240 ? size / 10 : 1024)))
  ((free >= needed)) || fail "the disk of $1 has $free MiB free, but the upgrade needs $needed MiB"
}

# Setting no selections takes dpkg's locks and changes nothing.
wait_for_dpkg() {
  local message
  for _ in {1..10}; do
    message=$(dpkg --set-selections </dev/null 2>&1) && return
    sleep 1
  done
  echo "another program is using dpkg: ${message%%$'\n'*}" && return 1
}

# The file that this host was installed from may be long gone, so the package is rebuilt from what it installed.
repack_installed() {
  local root=$work/root name
  mkdir -p "$root/DEBIAN" || return
  dpkg-query --listfiles flotilla | sed -n 's|^/||p' | tar -C / -c --no-recursion --ignore-failed-read -T - |
    tar -C "$root" -x || return
  dpkg-query --status flotilla | grep -v '^Status:' >"$root/DEBIAN/control" || return
  for name in $(dpkg-query --control-list flotilla); do
    cp -p "$(dpkg-query --control-path flotilla "$name")" "$root/DEBIAN/$name" || return
  done
  dpkg-deb --build -Znone "$root" "$work/previous.deb" >/dev/null && rm -r "$root"
}

clean_up() {
  nft delete table ip flotilla-upgrade 2>/dev/null
  systemctl --quiet disable "$unit" 2>/dev/null
  rm -rf "$work" "$unit_file"
  systemctl daemon-reload
}

# start VERSION SHA256 MEBIBYTES SECONDS CAN_ROLL_BACK: reads one line of check settings and then the package from
# standard input, and hands over to a service. If this fails, the host is unchanged.
start() {
  local settings
  mkdir -p -m 700 "$state" && exec 9<"$state" || exit
  flock --wait 5 9 && [[ ! -e $unit_file ]] || fail 'another upgrade is in progress'
  dpkg --compare-versions "$(field Version)" lt "$1" || fail "version $(field Version) was installed in the meantime"
  rm -rf "$work" "$state/result"
  require_space "$state" "$3"
  require_space /usr/lib/flotilla $(($3 / 2))
  wait_for_dpkg || exit
  trap clean_up EXIT
  mkdir "$work" && read -r settings && echo "$settings" >"$work/check.json" && cat >"$work/new.deb" || exit
  [[ $(sha256sum <"$work/new.deb") == "$2 "* ]] || fail 'the package arrived incomplete'
  repack_installed || fail 'cannot save the installed package for a rollback'
  printf '%s\n' "$script" >"$state/upgrade.sh" && sync -f "$state" || exit
  # The client's disconnection must no longer remove the files.
  trap '' TERM HUP INT
  cat >"$unit_file" <<UNIT || exit
[Unit]
Description=Flotilla upgrade to $1
StartLimitIntervalSec=0

[Service]
ExecStart=/bin/bash $state/upgrade.sh run $(field Version) $4 $5 $(active_services | xargs)
Restart=on-failure
RestartSec=2

[Install]
WantedBy=multi-user.target
UNIT
  systemctl --quiet enable --now "$unit" || exit
  trap - EXIT
}

install_package() {
  timeout --kill-after=5 300 dpkg --install "$1" >"$work/dpkg.log" 2>&1 && return
  echo 'dpkg could not install the package:'
  grep -Ev '^(\(Reading database|Preparing to|Unpacking|Setting up|Errors were| flotilla$)' "$work/dpkg.log" | tail -n 8
  return 1
}

declare -A invocations
# Fails, with the end of its log, if a service is not running or has restarted since the first call.
check_services() {
  local name id
  for name in "${services[@]}"; do
    id=$(systemctl show -P InvocationID "$name")
    if systemctl --quiet is-active "$name" && [[ $id == "${invocations[$name]:=$id}" ]]; then continue; fi
    echo "$name has exited:"
    journalctl --quiet --output=cat --since="@$started" "_SYSTEMD_UNIT=$name.service" | tail -n 8 | cut -c 1-300
    return 1
  done
}

# The new program must confirm its health in time. Silence, a crash or any other output is a failure.
try_new_package() {
  systemctl list-units --failed --plain --no-legend | cut -d ' ' -f 1 >"$work/failed-units"
  install_package "$work/new.deb" || return
  timeout --kill-after=5 "$seconds" /usr/bin/flotilla __check-upgrade "$work" >"$work/verdict" 2>&1 &
  while kill -0 $! 2>/dev/null; do
    check_services || { kill $! && return 1; }
    sleep 0.5
  done
  check_services || return
  wait $! && grep -qx healthy "$work/verdict" && return
  tail -n 8 "$work/verdict" | grep . || echo 'the new version did not confirm its health'
  return 1
}

finish() {
  { echo "$1" && cat "$work/failure"; } | tee "$state/result.new" && mv "$state/result"{.new,} && sync -f "$state" || exit
  clean_up
  exit 0
}

# run PREVIOUS SECONDS CAN_ROLL_BACK SERVICE...: systemd repeats it after a failure or a reboot, until it has a result.
run() {
  local previous=$1 seconds=$2 can_roll_back=$3 services=("${@:4}") started=$EPOCHSECONDS
  if [[ -e $state/result ]]; then clean_up && exit; fi
  if [[ ! -e $work/failure ]]; then
    wait_for_dpkg >"$work/reason" || { mv "$work"/{reason,failure} && finish unchanged; }
    echo 'the upgrade was interrupted, as by a reboot' >"$work/failure" && sync -f "$state" || exit
    if try_new_package >"$work/reason" 2>&1; then : >"$work/failure" && finish upgraded; fi
    mv "$work"/{reason,failure}
  fi
  rm -f "$work/new.deb"
  [[ $can_roll_back == true ]] || finish failed
  wait_for_dpkg || exit
  # dpkg would run these scripts of the broken package.
  rm -f /var/lib/dpkg/info/flotilla.{prerm,postrm}
  # Makes resolvers retry while the DNS service restarts. The postinst script does the same, but not that of 0.2.0.
  nft 'table ip flotilla-upgrade { chain output { type filter hook output priority 0;
    icmp type destination-unreachable @th,240,16 53 drop; }; }' 2>/dev/null
  install_package "$work/previous.deb" || exit
  systemctl start "${services[@]}"
  invocations=()
  if { check_services && sleep 5 && check_services; } >"$work/reason"; then finish rolled-back; fi
  { echo "after $previous was reinstalled:" && cat "$work/reason"; } >>"$work/failure"
  finish failed
}

# Prints the outcome, and on further lines the cause of a failure.
result() {
  if [[ -e $unit_file ]]; then systemctl start "$unit"; fi
  while [[ -e $unit_file ]]; do sleep 0.5; done
  cat "$state/result"
}

"$@"
