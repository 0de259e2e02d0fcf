import type { DNSName } from '../../crds/dns/dns-name.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Informer } from '../../lib/client/informer.ts'
import type { ControllerDeps } from '../../lib/controller/controller.ts'
import type { HostCalls } from './upgrade/host-step.ts'

export interface UpdateOptions extends ControllerDeps {
  readonly client: ApiClient
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  /** Without it, rollouts do not wait for drained pods. */
  readonly pods?: Pick<Informer<Pod>, 'get' | 'inGroup' | 'subscribe'>
  /** Without it, reboots do not wait for DNS. */
  readonly dnsNames?: Pick<Informer<DNSName>, 'list' | 'subscribe'>
  /** How an upgrade reaches the hosts. Defaults to commands through their agents. */
  readonly hostCalls?: HostCalls
}
