#!/usr/bin/env bash
# Usage: OUT=DIR variants.sh
# Builds rebuilt, newer and broken packages from DIR/current.deb, next to it.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# variant NAME SCRIPT: repacks $work/tree after running SCRIPT in a copy of it.
variant() {
  cp -al "$work/tree" "$work/$1"
  (cd "$work/$1" && eval "$2")
  dpkg-deb --build --root-owner-group -Zzstd -z1 "$work/$1" "$OUT/$1.deb" >/dev/null
}
hang() { sed -i "2i [ \"\$1\" != $1 ] || exec sleep infinity" usr/lib/flotilla/flotilla; }
crash() { sed -i "2i [ \"\$1\" != $1 ] || { echo 'this $1 is broken'; exit 1; }" usr/lib/flotilla/flotilla; }

dpkg-deb --raw-extract "$OUT/current.deb" "$work/tree"
variant rebuilt 'echo 1 >usr/lib/flotilla/rebuilt'
variant rebuilt-agent-hangs 'hang agent'
sed -i 's/^Version: .*/Version: 9.0.0/' "$work/tree/DEBIAN/control"
sed -i 's/name:"flotilla",version:"[^"]*"/name:"flotilla",version:"9.0.0"/' "$work"/tree/usr/lib/flotilla/dist/*.js
# As in a real release, the files that the running programs were loaded from disappear.
mv "$work"/tree/usr/lib/flotilla/{dist,next}
mkdir "$work/tree/usr/lib/flotilla/dist"
mv "$work"/tree/usr/lib/flotilla/{next/files,dist/}
sed -i 's,/dist/,/next/,' "$work/tree/usr/lib/flotilla/flotilla"
variant newer :
variant cannot-start 'rm usr/lib/flotilla/node; sed -i "2i exit 1" DEBIAN/{prerm,postrm}'
variant server-crashes 'crash server'
variant controllers-crash 'crash controllers'
variant agent-crashes 'crash agent'
variant migrates 'crash server; sed -i "s/embedded=[0-9]*/embedded=99/" DEBIAN/control'
variant older 'rm -r usr; sed -i "s/^Version: .*/Version: 0.0.1/" DEBIAN/control'
variant s390x 'rm -r usr; sed -i "s/^Architecture: .*/Architecture: s390x/" DEBIAN/control'
head -c 1000000 "$OUT/newer.deb" >"$OUT/truncated.deb"
