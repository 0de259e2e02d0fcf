import { expectFallBack } from '../../support/vm/bad-release.ts'
import { failingBoots } from '../../support/vm/boot-failures.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release that enters emergency mode falls back', () => expectFallBack(failingBoots('emergency')))
