# shellcheck shell=sh
# Precedes inspect.sh and upgrade-host.sh.

# Prints the digest that lib/os/debian-package.ts computes from the package file, however that was installed.
installed_build() {
  {
    dpkg-query --control-show flotilla md5sums | grep '^[0-9a-f]*  usr/lib/'
    for maintainer_script in $(dpkg-query --control-list flotilla | grep -Ex '(pre|post)(inst|rm)'); do
      dpkg-query --control-show flotilla "$maintainer_script" | md5sum | sed "s|-|DEBIAN/$maintainer_script|"
    done
  } 2>/dev/null | LC_ALL=C sort | sha256sum | cut -d ' ' -f 1
}
