/** The server's connections to agents and, through them, to workloads and extension servers. */
import type { Logger } from 'pino'
import { API_SERVER_USER } from '../crds/access/identity.ts'
import { type Aggregator, startAggregator } from './aggregation/index.ts'
import { type BackendDialer, createBackendDialer } from './backends/dialer.ts'
import { ReverseTunnels } from './backends/reverse-tunnels.ts'
import { type AgentProxy, createAgentProxy } from './http/subresources/agent-proxy.ts'
import type { Pki } from './pki/files.ts'
import type { Registry } from './registry/registry.ts'
import type { Cleanup } from './running-registry.ts'

export interface Backends {
  readonly proxy: AgentProxy
  readonly reverseTunnels: ReverseTunnels
  readonly dialer: BackendDialer
  readonly aggregator: Aggregator
  /** The current client certificate, which agents and other servers accept. */
  readonly clientTls: () => { readonly cert: string; readonly key: string; readonly ca: string }
}

/** Keeps the client certificate that agents accept renewed. */
export async function startBackends(registry: Registry, pki: Pki, log: Logger, cleanups: Cleanup[]): Promise<Backends> {
  const clientPair = () => pki.storedClient('api-server', { commonName: API_SERVER_USER, needsOldCaTrust: true })
  let client = await clientPair()
  const renew = async () => {
    client = await clientPair()
  }
  cleanups.push(pki.startRenewal(renew, log))
  const reverseTunnels = new ReverseTunnels()
  const proxy = createAgentProxy(registry, () => ({ ...client, ca: pki.caCertificate }), reverseTunnels)
  cleanups.push(async () => proxy.end())
  const dialer = createBackendDialer(registry, proxy)
  const aggregator = await startAggregator(registry, pki, dialer, log)
  cleanups.push(aggregator.close)
  const clientTls = () => ({ cert: client.certificate, key: client.key, ca: pki.caCertificate })
  return { proxy, reverseTunnels, dialer, aggregator, clientTls }
}
