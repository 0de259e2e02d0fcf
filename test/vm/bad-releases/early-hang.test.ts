import { expectFallBack } from '../../support/vm/bad-release.ts'
import { failingBoots } from '../../support/vm/boot-failures.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release that hangs before systemd starts falls back', () => expectFallBack(failingBoots('early-hang')))
