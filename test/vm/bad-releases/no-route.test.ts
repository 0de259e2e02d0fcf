import { earlyService, expectFallBack } from '../../support/vm/bad-release.ts'
import { scenario } from '../../support/vm/host.ts'

scenario('a release that cannot reach a server falls back', () =>
  expectFallBack({
    contents: 'everything',
    files: earlyService(
      'nft "add table inet broken; add chain inet broken out { type filter hook output priority 0; }; add rule inet broken out tcp dport 6443 drop"',
    ),
    console: [/starting Flotilla OS 1\.1/],
    message: /server/,
  }),
)
