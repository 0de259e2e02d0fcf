# shellcheck shell=sh
# Precedes every script that `flotilla machine add` sends to a host. bin/install/remote/ssh.ts reads the output.

# Whatever precedes this marker is a login banner or the output of a shell startup file.
echo flotilla-script-started
echo flotilla-script-started >&2

set -e
cd /
umask 022
login_path=$PATH
export LC_ALL=C.UTF-8 PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/sbin:/usr/local/bin

# Scripts that test sudo must find the one that the login shell runs.
use_login_path() {
  PATH=$login_path:$PATH
}

# Shows a line to the user immediately.
progress() {
  echo "progress: $*" >&2
}

# Exits with an error that has one line per argument.
fail() {
  printf '%s\n' "$@" >&2
  exit 1
}

# A step that has begun is completed after Ctrl-C or a lost connection, so the next run waits for it.
# The lock is held on descriptor 9 until the script exits.
lock_host() {
  exec 9>/run/flotilla-machine-add.lock
  if ! flock -n 9; then
    progress 'waiting for an earlier run to finish'
    flock 9
  fi
}
