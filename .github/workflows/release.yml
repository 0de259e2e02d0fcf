name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  # Each architecture builds on its own runner, so that its package is started before it is published.
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 24
          package-manager-cache: false
      - run: bash .ci/release build "$GITHUB_REF_NAME" "$RUNNER_TEMP/release"
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ runner.arch }}
          path: ${{ runner.temp }}/release
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          pattern: packages-*
          merge-multiple: true
          path: ${{ runner.temp }}/release
      - run: bash .ci/release checksums "$GITHUB_REF_NAME" "$RUNNER_TEMP/release"
      - name: Create a draft release with the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" "$RUNNER_TEMP"/release/* \
            --draft --verify-tag --title "Flotilla ${GITHUB_REF_NAME#v}" --notes ''
