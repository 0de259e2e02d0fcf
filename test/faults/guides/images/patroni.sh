#!/usr/bin/env bash
# Builds manifests/examples/postgresql as patroni:1 in the Docker of DOCKER_HOST, or loads the cached result.
# Prints the path of the cached archive. With --download-only, only caches the packages that the build needs.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../../.."

context=manifests/examples/postgresql
tree=$(test/support/lab/debian-tree.sh)
repository=$(test/support/lab/debian-repository.sh "$tree" patroni postgresql-15 tini)
if [[ ${1:-} == --download-only ]]; then exit 0; fi
inputs=("${BASH_SOURCE[0]}" "$repository/Packages" "$context/Dockerfile" "$context"/member/*.py)
archive=$tree-patroni-$(cat "${inputs[@]}" | sha256sum | cut -c 1-8).tar

# Stands in for the public image, with a local repository instead of Debian's mirror.
import_base() {
  tar -c --anchored --exclude=./{srv/packages,dev/*,var/cache/apt/*.bin} --exclude='./usr/share/'{doc,locale,info}'/*' \
    -C "$tree" . -C "${repository%/*}" --transform "s,^${repository##*/},srv/packages," "${repository##*/}" |
    docker import - debian:bookworm-slim
}

# Every machine stores the image, so drop the repository and the files that the public base image excludes.
flatten() {
  local container changes
  mapfile -t changes < <(docker inspect patroni:layers --format '{{with .Config}}{{range .Env}}ENV {{println .}}{{end -}}
    USER {{println .User}}ENTRYPOINT {{println (json .Entrypoint)}}CMD {{json .Cmd}}{{end}}')
  container=$(docker run --detach --network none --user 0 patroni:layers rm -rf /srv/packages /usr/share/{doc,locale,man})
  docker wait "$container"
  docker export "$container" | docker import "${changes[@]/#/--change=}" - patroni:1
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
  docker save --output "$archive" patroni:1
fi >&2
echo "$archive"
