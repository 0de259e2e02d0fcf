# shellcheck shell=sh
# Usage: check-machine.sh NAME [OPTION...]
# If the fleet still accepts this machine, ensures that its agent runs and prints isMember=yes.
# The options are those of "flotilla install agent". A join that was interrupted has not enabled the agent.

name=$1
shift

lock_host
systemctl --quiet is-enabled flotilla-agent || exit 0
if flotilla get machine "$name" --kubeconfig /etc/flotilla/kubeconfig >/dev/null; then
  flotilla install agent "$@"
  echo isMember=yes
fi
