import { earlyService, expectFallBack } from '../../support/vm/bad-release.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('the watchdog resets a release whose kernel has stopped, and it falls back', () =>
  expectFallBack({
    contents: 'systemd',
    // Without a panic timeout, the kernel stays halted.
    files: earlyService('sh -c "echo 0 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger"'),
    clock: '',
    console: [/end Kernel panic/],
  }),
)
