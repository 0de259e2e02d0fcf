import { expectFallBack } from '../../support/vm/bad-release.ts'
import { failingBoots } from '../../support/vm/boot-failures.ts'
import { vmTest } from '../../support/vm/host.ts'

vmTest('each kind of failed boot uses one attempt, and after the last the machine falls back', () =>
  expectFallBack(failingBoots('panic', 'early-hang', 'emergency', 'watchdog', 'no-agent')),
)
