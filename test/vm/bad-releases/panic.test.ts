import { expectFallBack } from '../../support/vm/bad-release.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release whose kernel panics falls back', () =>
  expectFallBack({
    contents: 'kernel',
    kernelArguments: ['rdinit=/bin/false'],
    console: [/Kernel panic/],
    clock: '',
  }),
)
