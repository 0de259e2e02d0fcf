/** The managed etcd of `flotilla up`. */
import type { Logger } from 'pino'
import { hasEmbeddedStore } from '../../api-server/existing-store.ts'
import type { ManagedEtcd } from '../../api-server/managed-etcd/index.ts'
import { startManagedEtcdFromFlags } from './etcd-flags.ts'

export type { ManagedEtcd }

/** A single member on free loopback ports, because no other server joins it. */
export async function startLocalEtcd(
  dataDir: string,
  log: Logger,
  signal: AbortSignal,
): Promise<ManagedEtcd | undefined> {
  if (hasEmbeddedStore(dataDir))
    throw new Error(`${dataDir} holds a fleet on the embedded store: omit --store etcd, or use another --data-dir`)
  const listen = '127.0.0.1:0'
  const addresses = { listen, etcdListenClient: listen, etcdListenPeer: listen }
  return await startManagedEtcdFromFlags({ dataDir, store: 'etcd', clusterInit: true, ...addresses }, log, signal)
}
