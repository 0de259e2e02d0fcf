name: Prepare the host
description: Prepares a privileged Debian container for .ci/install and the tests.

runs:
  using: composite
  steps:
    - name: Allow git to use the checkout, which belongs to the runner's user
      shell: bash
      run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
    - name: Load the kernel modules of the pod network
      shell: bash
      run: |
        apt-get -q update
        apt-get -q install -y --no-install-recommends kmod
        modprobe -a br_netfilter overlay vxlan
    - name: Install micromamba, which provides the programs that Debian lacks
      uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
