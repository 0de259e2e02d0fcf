import { installBehind } from '../../support/vm/debian.ts'
import { vmTest } from '../../support/vm/host.ts'

vmTest('docs/getting-started/install.md works on Debian 13 with ufw', () =>
  installBehind({
    enable: 'ufw allow 22,6443,10250,30000:32767/tcp; ufw allow 8472/udp; ufw --force enable',
    reload: 'ufw reload',
  }),
)
