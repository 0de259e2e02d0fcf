import { expectFallBack } from '../../support/vm/bad-release.ts'
import { failingBoots } from '../../support/vm/boot-failures.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release whose agent does not start falls back', () => expectFallBack(failingBoots('no-agent')))
