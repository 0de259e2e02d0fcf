# shellcheck shell=sh
# Usage: install-packages.sh NEEDED_MIB LOCK_TIMEOUT_SECONDS WITH_ETCD SHA256 <flotilla.deb
# Installs Debian's etcd if WITH_ETCD is "true", and the package on standard input unless SHA256 is empty.

needed_mib=$1
lock_seconds_left=$2
with_etcd=$3
sha256=$4

export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
LOCK_RETRY_SECONDS=5

# Repeats an apt or dpkg command while another package manager runs; DPkg::Lock::Timeout does not cover "update".
# The output goes to $log, so that a closed connection cannot interrupt dpkg. The host lock is not inherited.
retry_while_locked() {
  until log=$("$@" 2>&1 </dev/null 9>&-); do
    lock_error=$(echo "$log" | grep -m 1 -E 'Could not get lock|lock was locked by') || return 1
    lock_seconds_left=$((lock_seconds_left - LOCK_RETRY_SECONDS))
    if [ "$lock_seconds_left" -lt 0 ]; then
      fail 'another package manager is running: retry later, or raise --lock-timeout' "$lock_error"
    fi
    if [ "$lock_error" != "$reported_error" ]; then
      progress "waiting for another package manager: $lock_error"
      reported_error=$lock_error
    fi
    sleep "$LOCK_RETRY_SECONDS"
    printf . # raises SIGPIPE if the user has disconnected
  done
}

require_free_space() {
  free_mib=$(df -BM --output=avail /usr /var/lib /var/tmp | tr -d ' M' | sed 1d | sort -n | head -n 1)
  [ "$free_mib" -ge "$needed_mib" ] ||
    fail "the disk is full: /usr and /var need $needed_mib MiB of free space, but one has $free_mib MiB"
}

receive_package() {
  progress 'copying the package'
  cat >"$1"
  echo "$sha256  $1" | sha256sum --check --status || fail 'the package was damaged in transit'
}

install_packages() {
  had_haproxy=false
  if command -v haproxy >/dev/null; then had_haproxy=true; fi

  progress 'running apt'
  retry_while_locked apt-get -q update ||
    progress 'warning: "apt-get update" failed, so the existing package lists are used'
  # apt refuses to run until an interrupted installation has been completed.
  retry_while_locked dpkg --force-confold --configure --pending || true

  count=$(apt-get --simulate --reinstall --install-recommends install "$@" 2>/dev/null | grep -c '^Inst ') || true
  [ "$count" -le 1 ] || progress "installing $count packages"
  has_failed=false
  retry_while_locked apt-get -qy --no-remove --reinstall --install-recommends \
    -o Dpkg::Options::=--force-confold install "$@" || has_failed=true

  # Flotilla runs HAProxy and etcd itself. Debian's services may have started even if apt failed.
  if [ "$had_haproxy" = false ]; then
    systemctl --quiet disable --now haproxy 2>/dev/null || true
  fi
  if [ "$with_etcd" = true ]; then
    systemctl --quiet disable --now etcd 2>/dev/null || true
  fi
  # dpkg flushes the files that it unpacks, but not what the packages' scripts write, such as enabled units.
  sync -f /etc /usr /var/lib
  if [ "$has_failed" = true ]; then
    fail 'apt failed:' "$(echo "$log" | grep -E '^(E|dpkg|dpkg-deb): |Depends:|No space' | head -n 7)"
  fi
}

warn_about_missing_programs() {
  missing=
  for program in docker nft haproxy; do
    command -v "$program" >/dev/null || missing="$missing $program"
  done
  if [ -n "$missing" ]; then
    progress "warning: apt did not provide$missing; Pods need docker, Services nft and Ingresses haproxy"
  fi
}

lock_host
require_free_space

directory=$(mktemp -d /var/tmp/flotilla-package.XXXXXX)
chmod 755 "$directory" # apt reads packages as the user _apt
trap 'rm -rf "$directory"' EXIT
trap 'exit 1' HUP PIPE TERM

# From here on, the positional parameters are the packages to install.
set --
if [ "$with_etcd" = true ]; then
  set -- etcd-server
fi
if [ -n "$sha256" ]; then
  receive_package "$directory/flotilla.deb"
  set -- "$@" "$directory/flotilla.deb"
fi
install_packages "$@"
warn_about_missing_programs
