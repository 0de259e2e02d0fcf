import { expectFallBack } from '../../support/vm/bad-release.ts'
import { failingBoots } from '../../support/vm/boot-failures.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('the watchdog resets a release whose kernel has halted, and it falls back', () =>
  expectFallBack(failingBoots('watchdog')),
)
