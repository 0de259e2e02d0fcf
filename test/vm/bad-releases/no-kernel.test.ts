import { expectFallBack } from '../../support/vm/bad-release.ts'
import { vmTest } from '../../support/vm/host.ts'

vmTest('a release without a kernel falls back', () =>
  expectFallBack({
    contents: 'nothing',
    attempts: [{ console: /Slot B cannot be booted/ }],
  }),
)
