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
      - name: Allow git to use the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Load the kernel modules of the pod network
        run: |
          apt-get -q update
          apt-get -q install -y --no-install-recommends kmod
          modprobe -a br_netfilter overlay vxlan
      - run: bash .ci/run
