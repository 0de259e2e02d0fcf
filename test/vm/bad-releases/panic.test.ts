import { expectFallBack } from '../../support/vm/bad-release.ts'
import { failingBoots } from '../../support/vm/boot-failures.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release whose kernel panics falls back', () => expectFallBack(failingBoots('panic')))
