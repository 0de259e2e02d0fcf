# shellcheck shell=sh
# Prints the state of the local Docker daemon as NAME=VALUE lines, or nothing if Docker is not installed.

set -e
command -v dockerd >/dev/null || command -v docker >/dev/null || exit 0

# Root's current context may be another host's daemon. Some versions of "docker info" succeed without a daemon.
if info=$(DOCKER_CONTEXT=default timeout 60 docker info --format 'version={{.ServerVersion}}
liveRestore={{.LiveRestoreEnabled}}
swarm={{.Swarm.LocalNodeState}}' 2>/dev/null); then
  echo "$info"
fi

pid=$(systemctl show --property MainPID --value docker.service 2>/dev/null || true)
command_line=
if [ "${pid:-0}" != 0 ]; then
  command_line=$(tr '\0' ' ' <"/proc/$pid/cmdline")
fi
echo "commandLine=$command_line"

file=$(echo "$command_line" | sed -n 's/.* --config-file[= ]\([^ ]*\).*/\1/p')
file=${file:-/etc/docker/daemon.json}
echo "file=$file"
if [ -e "$file" ]; then
  content=$(base64 --wrap=0 "$file")
  echo "content=$content"
fi
