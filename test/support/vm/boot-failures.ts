/** A release that fails to boot in the way that the guest's serial number names, so one installation can try several. */
import type { BadRelease } from './bad-release.ts'
import { COUNTED_CLOCK, SKIPPING_CLOCK } from './guest.ts'

const FAILURES = {
  panic: { clock: '', console: /Kernel panic.*Attempted to kill init/ },
  'early-hang': { clock: SKIPPING_CLOCK, console: /hanging before systemd/ },
  emergency: { clock: COUNTED_CLOCK, console: /emergency\.(?:target|service)/ },
  'no-agent': { clock: SKIPPING_CLOCK, console: /Reached target .*multi-user/ },
  // A halted kernel busy-waits, which would make a counted clock very slow.
  watchdog: { clock: '', console: /end Kernel panic.*sysrq/ },
}

const SERIAL = '$(cat /sys/class/dmi/id/product_serial)'

const FILES = {
  '/usr/sbin/init': `#!/bin/sh
case ${SERIAL} in
  panic) exit 1 ;;
  early-hang) echo hanging before systemd; exec sleep 1000000 ;;
esac
exec /usr/lib/flotilla-os/init "$@"
`,
  '/usr/bin/broken': `#!/bin/sh
case ${SERIAL} in
  emergency) exit 1 ;;
  watchdog) echo 0 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger ;;
esac
`,
  '/usr/lib/systemd/system/broken.service':
    '[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nExecStart=/usr/bin/broken\n',
  // The release lacks Flotilla and Docker, and their restart loops would leave no idle time to skip.
  '/usr/lib/systemd/system/service.d/no-restart.conf': '[Service]\nRestart=no\n',
  '/usr/lib/systemd/system/local-fs.target.d/broken.conf': '[Unit]\nRequires=broken.service\nAfter=broken.service\n',
}

export function failingBoots(...names: readonly (keyof typeof FAILURES)[]): BadRelease {
  const attempts = names.map((name) => ({
    qemuArguments: `${FAILURES[name].clock} -smbios type=1,serial=${name}`,
    console: FAILURES[name].console,
  }))
  return { contents: 'systemd', files: FILES, attempts }
}
