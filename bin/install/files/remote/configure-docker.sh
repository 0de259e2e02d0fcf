# shellcheck shell=sh
# Usage: configure-docker.sh FILE SHA256 <CONTENT
# Replaces Docker's configuration file, keeping its owner, its mode and a link to it, and reloads the daemon.

set -e
file=$(realpath --canonicalize-missing "$1")
next=$file.flotilla-new
trap 'rm -f "$next"' EXIT

mkdir -p "$(dirname "$file")"
if [ -e "$file" ]; then
  cp --preserve=all "$file" "$next"
fi
cat >"$next"
# A lost connection looks like the end of the input.
echo "$2  $next" | sha256sum --check --quiet
sync "$next"
mv "$next" "$file"
sync "$(dirname "$file")"
systemctl reload docker.service
