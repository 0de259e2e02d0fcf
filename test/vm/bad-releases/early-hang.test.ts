import { expectFallBack } from '../../support/vm/bad-release.ts'
import { SKIPPING_CLOCK } from '../../support/vm/guest.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release that hangs before systemd starts falls back', () =>
  expectFallBack({
    contents: 'kernel',
    kernelArguments: ['rootdelay=1000000'],
    clock: SKIPPING_CLOCK,
    console: [/Loading, please wait/, /^(?!.*Mounting root file system)/s],
  }),
)
