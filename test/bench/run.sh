#!/usr/bin/env bash
# Runs the benchmarks on the Node.js that the package embeds, if .ci/install has fetched it.
# FLOTILLA_BENCH_NODE names another executable.
set -euo pipefail

readonly NODE_LTS=$PWD/node_modules/.cache/node-24/bin/node

if [[ -n ${FLOTILLA_BENCH_NODE:-} ]]; then
  node=$FLOTILLA_BENCH_NODE
elif [[ -x $NODE_LTS ]]; then
  node=$NODE_LTS
else
  node=node
  if [[ $(node --version) != v24.* ]]; then
    echo 'warning: the published figures are from Node.js 24; run .ci/install, or set FLOTILLA_BENCH_NODE' >&2
  fi
fi
exec "$node" --import tsx/esm test/bench/main.ts "$@"
