name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    # .ci/run needs root on Debian 12. The tests start systemd and Docker, which need cgroups, and a temporary
    # directory that is not on overlayfs.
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
          # The upgrade test builds the previous release from the history.
          fetch-depth: 0
      - uses: ./.github/actions/prepare-host
      - run: bash .ci/run
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: test-times
          path: test-times
