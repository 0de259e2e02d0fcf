import { expectFallBack } from '../../support/vm/bad-release.ts'
import { vmTest } from '../../support/vm/host.ts'

vmTest('a release on which no container starts falls back', () =>
  expectFallBack({
    contents: 'everything',
    files: { '/usr/sbin/runc': '#!/bin/sh\nexit 1\n' },
    attempts: [{ console: /starting Flotilla OS 1\.1/ }],
    message: /notes|Docker/,
  }),
)
