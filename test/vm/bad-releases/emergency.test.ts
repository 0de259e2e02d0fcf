import { expectFallBack } from '../../support/vm/bad-release.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release that enters emergency mode falls back', () =>
  expectFallBack({
    contents: 'systemd',
    files: { '/etc/fstab': 'none /mnt nosuchfs defaults 0 0\n' },
    console: [/Emergency Mode/],
  }),
)
