import { expectFallBack } from '../../support/vm/bad-release.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release without a kernel falls back', () =>
  expectFallBack({
    contents: 'nothing',
    attempts: [{ console: /Slot B cannot be booted/ }],
  }),
)
