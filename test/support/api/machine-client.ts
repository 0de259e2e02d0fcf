import { KubeConfig } from '@kubernetes/client-node'
import type { ApiServer } from '../../../api-server/main.ts'
import { machineIdentity } from '../../../bin/up/machines.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'

interface MachineConnection {
  readonly client: ApiClient
  /** For the agent's endpoint on 127.0.0.1. */
  readonly tls: { readonly cert: string; readonly key: string; readonly ca: string }
}

/** Issues a machine's credentials and connects with them. The caller closes the client. */
export async function connectAsMachine(server: ApiServer, name: string): Promise<MachineConnection> {
  const identity = await machineIdentity(server, name, server.url, '127.0.0.1')
  const kubeconfig = new KubeConfig()
  kubeconfig.loadFromString(identity.kubeconfig)
  return { client: connect({ kubeconfig }), tls: { cert: identity.certificate, key: identity.key, ca: identity.ca } }
}
