import { installBehind } from '../../support/vm/debian.ts'
import { vmTest } from '../../support/vm/host.ts'

const PORTS = ['6443/tcp', '10250/tcp', '8472/udp', '30000-32767/tcp'].map((port) => `--add-port=${port}`)

vmTest('docs/getting-started/install.md works on Debian 13 with firewalld', () =>
  installBehind({
    enable: `firewall-offline-cmd ${PORTS.join(' ')}; systemctl enable --now firewalld`,
    reload: 'firewall-cmd --reload',
  }),
)
