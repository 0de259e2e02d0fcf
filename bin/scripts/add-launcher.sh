#!/usr/bin/env bash
# add-launcher.sh DIR [--no-precompile]
# Adds the command DIR/flotilla to DIR/node and DIR/dist, with its startup snapshot and code caches.
set -euo pipefail
unset NODE_OPTIONS NODE_EXTRA_CA_CERTS NODE_PATH
cd "$1"

# V8 accepts precompiled code only with the flags that it was compiled with, so a command must not need to set any.
# The young generation is large enough for a short command to finish without a garbage collection.
readonly FLAGS='--no-wasm-dynamic-tiering --no-wasm-tier-up --min-semi-space-size=8'

cat >flotilla <<SH
#!/bin/sh
# The caller's Node.js settings are meant for another installation.
unset NODE_OPTIONS NODE_EXTRA_CA_CERTS NODE_PATH
launcher=\$(readlink -f "\$0")
here=\${launcher%/*}
# The snapshot works only with the Node.js that created it, which crashes without a message if it is damaged.
has_valid_snapshot() {
  ! [ "\$here/node" -nt "\$here/node.snapshot" ] &&
    read -r snapshot_checksum <"\$here/node.snapshot.cksum" &&
    [ "\$(cksum <"\$here/node.snapshot")" = "\$snapshot_checksum" ]
}
case \$1 in
  # The snapshot would stay in a daemon's memory.
  up | server | controllers | agent | dns | names | console) ;;
  *) if has_valid_snapshot 2>/dev/null; then
    exec "\$here/node" --use-bundled-ca $FLAGS --snapshot-blob="\$here/node.snapshot" "\$here/dist/flotilla.js" "\$@"
  fi ;;
esac
exec "\$here/node" --use-bundled-ca "\$here/dist/flotilla.js" "\$@"
SH
chmod 755 flotilla

if [[ ${2:-} == --no-precompile ]]; then exit 0; fi
./node $FLAGS --snapshot-blob=node.snapshot --build-snapshot dist/snapshot.js
# Node.js 20 exits if its snapshot was created on a CPU with other features, which this flag simulates.
if ./node $FLAGS --no-enable-avx2 --snapshot-blob=node.snapshot "$PWD/dist/flotilla.js" get --help &>/dev/null; then
  ./node $FLAGS --snapshot-blob=node.snapshot "$PWD/dist/write-code-caches.js"
  cksum <node.snapshot >node.snapshot.cksum
else
  rm node.snapshot
  ./node dist/write-code-caches.js
fi
