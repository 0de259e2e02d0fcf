#!/usr/bin/env bash
# debian-repository.sh TREE PACKAGE...: downloads the packages and the dependencies that TREE lacks, once, and prints the
# directory of an apt repository with them. Test hosts can then install them without a network.
set -euo pipefail
tree=$1
shift
repository=$tree-repository-$(sha256sum <<<"$*" | cut -c 1-8)

exec 9>"$repository.lock"
flock 9
if [[ ! -d $repository ]]; then
  rm -rf "$repository.new"
  mkdir -p "$repository.new/partial"
  cd "$repository.new"
  apt-get -q --yes --download-only --no-install-recommends -o Debug::NoLocking=1 -o Dir::Cache::pkgcache= \
    -o Dir::State::status="$tree/var/lib/dpkg/status" -o Dir::Cache::archives="$PWD" install "$@" >&2
  for file in *.deb; do
    [[ $file != *%* ]] || { mv "$file" "${file//%/_}" && file=${file//%/_}; }
    dpkg-deb --field "$file"
    printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$file" "$(stat -c %s "$file")" "$(sha256sum <"$file" | cut -d' ' -f1)"
  done >Packages
  mv "$repository.new" "$repository"
fi
echo "$repository"
