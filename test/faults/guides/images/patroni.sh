#!/usr/bin/env bash
# patroni.sh [--download-only] [DIRECTORY]: builds manifests/examples/postgresql, or an earlier release's copy of it, in
# the Docker of DOCKER_HOST, or loads the cached result. The tag is the one that its postgresql.yaml names.
# Prints the path of the cached archive. With --download-only, only caches the packages that the build needs.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../../.."

is_download_only=false
if [[ ${1:-} == --download-only ]]; then is_download_only=true && shift; fi
context=${1:-manifests/examples/postgresql}
tag=$(grep -oP 'image: \K\S+' "$context/postgresql.yaml")
codename=$(grep -oP '^FROM debian:\K[a-z]+' "$context/Dockerfile")
read -ra packages < <(grep -oP -- '--no-install-recommends \K[^\\]+' "$context/Dockerfile")
tree=$(test/support/lab/debian-tree.sh "$codename")
repository=$(test/support/lab/debian-repository.sh "$tree" "${packages[@]}")
if $is_download_only; then exit 0; fi
inputs=("${BASH_SOURCE[0]}" "$repository/Packages" "$context/Dockerfile" "$context"/member/*.py)
archive=$tree-patroni-$(cat "${inputs[@]}" | sha256sum | cut -c 1-8).tar

# Stands in for the public image, with a local repository instead of Debian's mirror.
import_base() {
  tar -c --anchored --exclude=./{srv/packages,dev/*,var/cache/apt/*.bin} --exclude='./usr/share/'{doc,locale,info}'/*' \
    -C "$tree" . -C "${repository%/*}" --transform "s,^${repository##*/},srv/packages," "${repository##*/}" |
    docker import - "debian:$codename-slim"
}

# Every machine stores the image, so drop the repository and the files that the public base image excludes.
flatten() {
  local container changes
  mapfile -t changes < <(docker inspect patroni:layers --format '{{with .Config}}{{range .Env}}ENV {{println .}}{{end -}}
    USER {{println .User}}ENTRYPOINT {{println (json .Entrypoint)}}CMD {{json .Cmd}}{{end}}')
  container=$(docker run --detach --network none --user 0 patroni:layers rm -rf /srv/packages /usr/share/{doc,locale,man})
  docker wait "$container"
  docker export "$container" | docker import "${changes[@]/#/--change=}" - "$tag"
  docker rm "$container"
}

exec 9>"$archive.lock"
flock 9
if [[ -f $archive ]]; then
  docker load --input "$archive"
else
  import_base
  docker build --tag patroni:layers "$context"
  flatten
  docker save --output "$archive" "$tag"
fi >&2
echo "$archive"
