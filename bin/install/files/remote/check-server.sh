# shellcheck shell=sh
# Usage: check-server.sh [OPTION...]
# Starts the services of an installed server. The options apply only if its installation was interrupted.

lock_host
if systemctl --quiet is-enabled flotilla-controllers; then
  set --
fi
flotilla install server "$@"
