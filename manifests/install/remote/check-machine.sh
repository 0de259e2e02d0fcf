# shellcheck shell=sh
# Usage: check-machine.sh NAME
# If the fleet still accepts this machine, ensures that its agent runs and prints isMember=yes.

lock_host
if flotilla get machine "$1" --kubeconfig /etc/flotilla/kubeconfig >/dev/null; then
  flotilla install agent
  echo isMember=yes
fi
