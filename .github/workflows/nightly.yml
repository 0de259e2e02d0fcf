name: Nightly

on:
  schedule:
    - cron: '17 1 * * *'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

jobs:
  # All jobs check out the same commit, and so test the same build.
  test:
    strategy:
      fail-fast: false
      matrix:
        tier: [nightly]
        shard: [1/6, 2/6, 3/6, 4/6, 5/6, 6/6]
        # That step starts no part of Flotilla. It needs cgroup v1, which these runners lack.
        flags: [--except conformance-recent-kubernetes]
        include:
          - { tier: release, shard: 1/1, flags: '' }
    name: ${{ matrix.tier }} ${{ matrix.shard }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # See ci.yml.
    container:
      image: node:20-bookworm
      options: --privileged --init --cgroupns=host
      volumes:
        - /tmp
        - /var/tmp
        - /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: ./.github/actions/prepare-host
      - run: bash .ci/install --release
      - run: npm run test:${{ matrix.tier }} -- --shard ${{ matrix.shard }} --results /var/tmp/results ${{ matrix.flags }}
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: results-${{ matrix.tier }}-${{ strategy.job-index }}
          path: /var/tmp/results
