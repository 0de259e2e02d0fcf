/** What the rest of the product knows about the machine's proxy. */

import type { Logger } from 'pino'
import type { FailedBackend } from '../../crds/machine/failed-backends.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import type { TunnelHosts } from '../network/names.ts'
import type { ServiceNetwork } from '../network/service-overlap.ts'
import type { BackendMonitor } from './backend-monitor.ts'
import type { FleetAddresses } from './firewall/blocked-ports.ts'
import type { Traffic } from './traffic.ts'

export const PROXY_SERVICE = 'flotilla-ingress.service'
/** The user and group `nobody`, as which the workers run. */
export const PROXY_UID = 65_534
/** The configuration, keys and sockets. It is in memory, so that private keys never reach the disk. */
export const RUN_DIRECTORY = '/run/flotilla-ingress'
export const ADMIN_SOCKET = `${RUN_DIRECTORY}/admin.sock`
export const MASTER_SOCKET = `${RUN_DIRECTORY}/master.sock`

export interface IngressOptions {
  readonly client: ApiReader
  readonly machineName: string
  readonly dataDir: string
  readonly driver: { readonly kind: string }
  readonly network: FleetAddresses & {
    localRange(): unknown
    services(): ServiceNetwork
    tunnelHosts?(): TunnelHosts | undefined
    subscribe?(listener: () => void): () => void
  }
  /** Stops the proxy when the agent stops. */
  readonly isTemporary?: boolean
  readonly events: Pick<EventRecorder, 'record'>
  readonly traffic: Traffic
  readonly backends: BackendMonitor
  readonly onFailedBackends: (failures: readonly FailedBackend[]) => void
  /** Null if there is nothing to serve, or the machine is excluded. */
  readonly onState: (state: ProxyState | null) => void
  readonly log: Logger
}

/** Becomes the Machine's `IngressReady` condition. */
export interface ProxyState {
  readonly status: 'True' | 'False'
  readonly reason: string
  readonly message: string
}

/** A cause that the user can fix. */
export class ProxyUnavailable extends Error {
  readonly reason: string

  constructor(reason: string, message: string) {
    super(message)
    this.reason = reason
  }
}
