#!/usr/bin/env bash
# debian-repository.sh TREE PACKAGE...: downloads the packages and the dependencies that TREE lacks, once, and prints the
# directory of an apt repository with them. Test hosts can then install them without a network.
set -euo pipefail
tree=$1
shift
repository=$tree-repository-$(sha256sum <<<"$*" | cut -c 1-8)

codename_of() { (. "$1/etc/os-release" && echo "$VERSION_CODENAME"); }

# The host's package lists describe only its own release.
use_release() {
  local mirror
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
  lists=$(mktemp -d)
  trap 'rm -rf "$lists"' EXIT
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $1 main" >"$lists/sources.list"
  mkdir -p "$lists/state/partial"
  options+=(-o Dir::Etc::SourceList="$lists/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$lists/state")
  apt-get "${options[@]}" -o Acquire::Languages=none update >&2
}

exec 9>"$repository.lock"
flock 9
if [[ ! -d $repository ]]; then
  rm -rf "$repository.new"
  mkdir -p "$repository.new/partial"
  cd "$repository.new"
  options=(-q -o Debug::NoLocking=1 -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=)
  if [[ $(codename_of "$tree") != "$(codename_of /)" ]]; then use_release "$(codename_of "$tree")"; fi
  apt-get "${options[@]}" --yes --download-only --no-install-recommends \
    -o Dir::State::status="$tree/var/lib/dpkg/status" -o Dir::Cache::archives="$PWD" install "$@" >&2
  for file in *.deb; do
    [[ $file != *%* ]] || { mv "$file" "${file//%/_}" && file=${file//%/_}; }
    dpkg-deb --field "$file"
    printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$file" "$(stat -c %s "$file")" "$(sha256sum <"$file" | cut -d' ' -f1)"
  done >Packages
  mv "$repository.new" "$repository"
fi
echo "$repository"
