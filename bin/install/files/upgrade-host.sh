#!/bin/bash
# The part of "flotilla upgrade" that runs on a host, as root. lib/domain/upgrade sends this text, and provides it in $script.
# A rollback uses only bash, dpkg and systemd, so it works whatever state the new package is in.
set -uo pipefail
umask 022
export LC_ALL=C DEBIAN_FRONTEND=noninteractive PATH=/usr/sbin:/usr/bin:/sbin:/bin

# Not in /var/lib/flotilla, where the sandboxed server could replace what root runs.
state=/var/lib/flotilla-upgrade
# SHA256.deb for each stored package.
packages=$state/packages
# The result of each recent attempt, under its ID: the outcome, and on further lines the cause of a failure.
attempts=$state/attempts
work=$state/work
unit=flotilla-upgrade.service
# Exists exactly while an upgrade is in progress.
unit_file=/etc/systemd/system/$unit
agent_drop_in=/run/systemd/system/flotilla-agent.service.d/rollback.conf

EXIT_REFUSED=3
EXIT_NO_COPY=4
# Enough for two upgrades with two architectures.
MAX_PACKAGES=4
MAX_ATTEMPTS=20
MAX_KILLS=2

field() { dpkg-query --show --showformat="\${$1}" flotilla 2>/dev/null; }
# fail MESSAGE [STATUS]
fail() { echo "$1" >&2 && exit "${2:-$EXIT_REFUSED}"; }
require_digest() { [[ $1 =~ ^[0-9a-f]{64}$ ]] || fail 'the digest is invalid'; }
require_id() { [[ $1 =~ ^[[:alnum:]_][[:alnum:]_.-]{0,99}$ ]] || fail 'the ID of the attempt is invalid'; }
has_digest() { [[ $(sha256sum <"$1") == "$2 "* ]]; }
create_directories() { install -d -m 700 "$state" "$packages" "$attempts" || fail "cannot write to $state"; }
# The unit, the program and the state may be on different file systems.
flush() { sync -f /etc /usr "$state"; }
# keep_newest DIRECTORY COUNT
keep_newest() { ls -t "$1" | tail -n "+$(($2 + 1))" | xargs -I {} rm -f "$1/{}"; }

# on_exit COMMAND: a disconnection sends SIGTERM and then SIGHUP, which must not interrupt the command.
on_exit() {
  trap 'ignore_signals; exit 1' TERM HUP INT PIPE
  trap "ignore_signals; $1" EXIT
}
ignore_signals() { trap '' TERM HUP INT PIPE; }

# A server that is restarting must not be taken for a machine. The optional DNS service counts only while it runs.
active_services() {
  local name
  for name in flotilla-{server,controllers,agent}; do
    if [[ $(systemctl is-active "$name") =~ ^(active|activating|deactivating)$ ]]; then echo "$name"; fi
  done
  if systemctl --quiet is-active flotilla-names; then echo flotilla-names; fi
}

# "start" holds the lock until it has created the service.
is_busy() { { [[ -d $state ]] && ! flock --shared --nonblock "$state" true; } || [[ -e $unit_file ]]; }
running_attempt() { is_busy && cat "$work/id" 2>/dev/null; }

# Fails if the attempt is unknown.
print_attempt() {
  if [[ -n $1 && $(running_attempt) == "$1" ]]; then
    printf '%s\n' "attempt=$1" state=running
  elif [[ -f $attempts/$1 ]]; then
    printf '%s\n' "attempt=$1" "state=$(head -n 1 "$attempts/$1")" "message=$(sed 1d "$attempts/$1" | base64 -w 0)"
  else
    return 1
  fi
}

# inspect VERSION: prints KEY=VALUE lines, and changes nothing.
inspect() {
  local services version order=newer store=etcd
  # Checked first: a package that is read afterward cannot be one that has been rolled back since.
  if is_busy; then echo isBusy=true; fi
  print_attempt "$(running_attempt || ls -t "$attempts" 2>/dev/null | head -n 1)"
  services=$(active_services | xargs)
  printf '%s\n' "services=$services" "hostname=$HOSTNAME" "addresses=$(hostname -I)" \
    "packages=$(ls "$packages" 2>/dev/null | sed 's/\.deb$//' | xargs)"
  [[ -n $services && $(systemctl show -P ExecStart $services) == *path=/usr/bin/flotilla\ * && -w /usr ]] || return 0
  version=$(field Version) || return 0
  if dpkg --compare-versions "$version" lt "$1"; then order=older; fi
  if dpkg --compare-versions "$version" eq "$1"; then order=same; fi
  if [[ -d /var/lib/flotilla/store ]]; then store=embedded; fi
  printf '%s\n' "version=$version" "build=$(installed_build)" "order=$order" "status=$(field Status)" "store=$store" \
    "architecture=$(dpkg --print-architecture)" "formats=$(field Flotilla-Store-Formats)" \
    "hasController=$(field Flotilla-Upgrade-Controller)"
}

# require_space DIRECTORY BYTES: keeps the reserve below which the agent evicts pods.
require_space() {
  local size free
  read -r size free < <(df --output=size,avail -BM "$1" | tail -n 1 | tr -d M)
  local needed=$(($2 / 1024 / 1024 + 1 + (size < 10240 ? size / 10 : 1024)))
  ((free >= needed)) || fail "the disk of $1 has $free MiB free, but the upgrade needs $needed MiB"
}

# verify SHA256: fails unless the package is stored and intact. Removes a corrupt copy.
verify() {
  require_digest "$1"
  local file=$packages/$1.deb
  [[ -f $file ]] || fail 'the package is not stored on this host' $EXIT_NO_COPY
  has_digest "$file" "$1" || { rm -f "$file"; fail 'the stored package was corrupt' $EXIT_NO_COPY; }
  # Packages are collected in the order of their last use.
  touch -c "$file" || true
}

# send SHA256: prints the package.
send() { verify "$1" && cat "$packages/$1.deb"; }

# SIGKILL or a power failure leaves a partial copy, which is named after its writer's PID.
remove_abandoned_copies() {
  local file
  for file in "$packages"/.partial.*; do
    [[ -d /proc/${file##*.} ]] || rm -f "$file"
  done
}

# store SHA256 BYTES: reads the package from standard input.
store() {
  require_digest "$1"
  create_directories
  remove_abandoned_copies
  require_space "$state" "$2"
  partial=$packages/.partial.$$
  on_exit 'rm -f "$partial"'
  head -c "$2" >"$partial" || fail "cannot write to $packages"
  has_digest "$partial" "$1" || fail 'the package arrived incomplete or corrupt' $EXIT_NO_COPY
  sync "$partial" && mv "$partial" "$packages/$1.deb" && sync "$packages" || fail "cannot write to $packages"
  keep_newest "$packages" $MAX_PACKAGES
}

remove_older_versions() {
  local file
  for file in "$packages"/*.deb; do
    if dpkg --compare-versions "$(dpkg-deb --field "$file" Version)" lt "$(field Version)"; then rm -f "$file"; fi
  done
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

# The attempt counts as running until the host is free for the next one.
clean_up() {
  nft delete table ip flotilla-upgrade 2>/dev/null
  systemctl --quiet disable "$unit" 2>/dev/null
  rm -rf "$work"/{root,*.deb} "$agent_drop_in" "$unit_file"{.new,} "$work"
  systemctl daemon-reload
}

# start ID SHA256 INSTALLED_BYTES SECONDS CAN_ROLL_BACK: reads one line of check settings from standard input, hands
# over to a service, and prints the attempt. If this fails, the host is unchanged.
start() {
  local id=$1 digest=$2 installed_bytes=$3 seconds=$4 can_roll_back=$5 settings version message
  require_id "$id"
  read -r settings || exit
  create_directories
  exec 9<"$state"
  if ! flock --wait 5 9 || [[ -e $unit_file ]]; then
    print_attempt "$id" || fail 'another upgrade is in progress'
    return
  fi
  rm -rf "$work"
  if print_attempt "$id"; then return; fi

  on_exit clean_up
  rm -f "$state/result"
  # The previous version exists twice while it is repacked.
  require_space "$state" $((2 * installed_bytes))
  require_space /usr/lib/flotilla "$installed_bytes"
  mkdir "$work" && echo "$id" >"$work/id" && echo "$settings" >"$work/check.json" || fail "cannot write to $work"
  (verify "$digest") && ln "$packages/$digest.deb" "$work/new.deb" || exit $EXIT_REFUSED
  version=$(dpkg-deb --field "$work/new.deb" Version) || exit $EXIT_REFUSED
  dpkg --compare-versions "$(field Version)" le "$version" || fail "the newer version $(field Version) is installed"
  message=$(wait_for_dpkg) || fail "$message"
  repack_installed || fail 'cannot save the installed package for a rollback'
  printf '%s\n' "$script" >"$state/upgrade.sh" && sync -f "$state" || fail "cannot write to $state"
  # The client's disconnection must no longer remove the files.
  ignore_signals
  cat >"$unit_file.new" <<UNIT || fail "cannot write $unit_file"
[Unit]
Description=Flotilla upgrade to $version
StartLimitIntervalSec=0

[Service]
ExecStart=/bin/bash $state/upgrade.sh run $(field Version) $seconds $can_roll_back $(active_services | xargs)
Restart=on-failure
RestartSec=2

[Install]
WantedBy=multi-user.target
UNIT
  # A unit file that a power cut has left empty could never start, and would block all later upgrades.
  sync "$unit_file.new" && mv "$unit_file"{.new,} || fail "cannot write $unit_file"
  systemctl --quiet enable --now "$unit" || exit $EXIT_REFUSED
  trap - EXIT
  print_attempt "$id"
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
    if [[ $id == "${invocations[$name]:=$id}" ]] && systemctl --quiet is-active "$name"; then continue; fi
    echo "$name has exited:"
    journalctl --quiet --output=cat --since="@$started" "_SYSTEMD_UNIT=$name.service" | tail -n 8 | cut -c 1-300
    return 1
  done
}

# Whether a service that check_services has seen was ended by SIGKILL, which need not be the package's fault.
was_killed() {
  journalctl --sync
  [[ -n $(journalctl --quiet --since="@$started" EXIT_CODE=killed EXIT_STATUS=9 "${invocations[@]/#/INVOCATION_ID=}") ]]
}

# check_health SECONDS: the new program must confirm its health in time. Silence or a crash is a failure.
check_health() {
  timeout --kill-after=5 "$1" /usr/bin/flotilla __check-upgrade "$work" >"$work/verdict" 2>&1 &
  while kill -0 $! 2>/dev/null; do
    check_services || { kill $! 2>/dev/null; wait $!; return 1; }
    sleep 0.5
  done
  check_services || return
  wait $! && grep -qx healthy "$work/verdict" && return
  tail -n 8 "$work/verdict" | grep . || echo 'the new version did not confirm its health'
  return 1
}

try_new_package() {
  local name old_invocations deadline kills=0
  systemctl list-units --failed --plain --no-legend | cut -d ' ' -f 1 >"$work/failed-units"
  old_invocations=$(systemctl show -P InvocationID "${services[@]}")
  install_package "$work/new.deb" || return
  # The package ignores a failed restart, and after a rebuild the old process would report the expected version.
  for name in "${services[@]}"; do
    if [[ $old_invocations == *"$(systemctl show -P InvocationID "$name")"* ]]; then systemctl restart "$name"; fi
  done
  deadline=$((SECONDS + seconds))
  until check_health $((deadline > SECONDS ? deadline - SECONDS : 1)); do
    ((++kills <= MAX_KILLS)) && was_killed || return
    systemctl start "${services[@]}"
    invocations=()
  done
}

# An older agent discards the rules of all Services if their table has elements of a set that it does not know.
# Those sets are emptied just before it starts, because the running agent would fill them again.
prepare_table_for_old_agent() {
  # One transaction for each release, because it fails if the table lacks one of its sets.
  local transactions=('flush set ip flotilla forwarders; flush set ip flotilla published')
  if dpkg --compare-versions "$1" lt 0.4.0; then
    local commands='add chain ip flotilla tunnelsource; flush chain ip flotilla tunnelsource; flush set ip flotilla vteps'
    transactions+=("$commands; flush map ip flotilla wvip; flush map ip flotilla weps")
  fi
  mkdir -p "${agent_drop_in%/*}" || return
  { echo '[Service]' && printf 'ExecStartPre=-nft "%s"\n' "${transactions[@]}"; } >"$agent_drop_in"
}

# 0.3.0 clients read $state/result.
finish() {
  { echo "$1" && cat "$work/failure"; } | tee "$attempts/$(<"$work/id")" "$state/result.new" || exit
  flush && mv "$state/result"{.new,} && sync "$state" || exit
  remove_abandoned_copies
  keep_newest "$attempts" $MAX_ATTEMPTS
  if [[ $1 == upgraded ]]; then remove_older_versions; fi
  # Keeps the next "start" waiting until this service has exited.
  exec 9<"$state" && flock --wait 10 9
  clean_up
  exit 0
}

# run PREVIOUS SECONDS CAN_ROLL_BACK SERVICE...: systemd repeats it after a failure or a reboot, until it has a result.
run() {
  local previous=$1 seconds=$2 can_roll_back=$3 services=("${@:4}") started=$EPOCHSECONDS
  if [[ -e $state/result ]]; then clean_up && exit; fi
  if [[ ! -e $work/failure ]]; then
    # "start" may have been killed before it enabled the service.
    systemctl --quiet --no-reload enable "$unit" || exit
    wait_for_dpkg >"$work/reason" || { mv "$work"/{reason,failure} && finish unchanged; }
    echo 'the upgrade was interrupted, as by a reboot' >"$work/failure" && flush || exit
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
  if dpkg --compare-versions "$previous" le 0.4.0; then prepare_table_for_old_agent "$previous"; fi
  install_package "$work/previous.deb" || exit
  systemctl start "${services[@]}"
  invocations=()
  if { check_services && sleep 5 && check_services; } >"$work/reason"; then finish rolled-back; fi
  { echo "after $previous was reinstalled:" && cat "$work/reason"; } >>"$work/failure"
  finish failed
}

# attempt ID: prints the attempt if it is known, and resumes one whose service was stopped.
attempt() {
  require_id "$1"
  if [[ -e $unit_file ]]; then flock --shared --nonblock "$state" systemctl --no-block start "$unit" 2>/dev/null; fi
  print_attempt "$1" || true
}

"$@"
