import { expectFallBack } from '../../support/vm/bad-release.ts'
import { SKIPPING_CLOCK } from '../../support/vm/guest.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release whose agent does not start falls back', () =>
  expectFallBack({
    contents: 'systemd',
    clock: SKIPPING_CLOCK,
    console: [/starting Flotilla OS 1\.1/, /Reached target .*multi-user/],
  }),
)
