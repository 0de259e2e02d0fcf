import { expectFallBack } from '../../support/vm/bad-release.ts'
import { vmTest } from '../../support/vm/host.ts'

const FIREWALL = `table inet broken {
  chain output { type filter hook output priority 0; tcp dport 6443 drop; }
}
`

vmTest('a release that cannot reach a server falls back', () =>
  expectFallBack({
    contents: 'everything',
    files: {
      '/etc/nftables.conf': FIREWALL,
      '/usr/lib/systemd/system/sysinit.target.d/broken.conf': '[Unit]\nWants=nftables.service\n',
    },
    attempts: [{ console: /starting Flotilla OS 1\.1/ }],
    message: /no API server is reachable/,
  }),
)
