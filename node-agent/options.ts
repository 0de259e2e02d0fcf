/** The node agent's settings. */

import type { Logger } from 'pino'
import type { ApiClient } from '../lib/client/client.ts'
import type { KnownServers } from '../lib/client/known-servers.ts'
import type { LegacySettings } from './etcd-v2-forward/listeners.ts'
import type { Renewal } from './machine/certificate.ts'
import type { ConnectToServer } from './pods/api-upstreams.ts'
import type { ServeSettings } from './server/server.ts'
import type { UnitDriver } from './units/driver.ts'

export interface AgentOptions {
  readonly client: ApiClient
  /** The machine's name in the API. */
  readonly name: string
  /** Owned by the caller, who closes it after this has settled. */
  readonly driver: UnitDriver
  /** Cached objects and records are stored in `<dataDir>/agent`. */
  readonly dataDir: string
  /** The endpoint for logs and commands. Disabled by default. */
  readonly serve?: ServeSettings
  /** Renews the certificate of both endpoints. */
  readonly renewal?: Renewal
  /** The server list that `client` uses, kept up to date. Without it the agent uses a single server. */
  readonly servers?: KnownServers
  /** For the health checks of the pods' API relay. */
  readonly connectToServer?: ConnectToServer | undefined
  /** Local listeners for etcd v2, and for fleetctl, that forward to the API servers. Disabled by default. */
  readonly etcdV2?: LegacySettings
  /** Puts `docker run` containers into the pod network. */
  readonly dockerOverlay?: boolean | undefined
  /** The static manifest directory. Defaults to `<dataDir>/manifests`. */
  readonly manifests?: string
  readonly log: Logger
  readonly signal: AbortSignal
  /** How long a heartbeat is valid. Defaults to 8,000. */
  readonly leaseDurationMs?: number
  /** How long to wait for a server before starting from the disk cache. Defaults to 5,000. */
  readonly serverWaitMs?: number
  /** The advertised address. Defaults to the machine's first external address. */
  readonly address?: string
  /** Overrides the default path of Docker's socket. */
  readonly dockerSocket?: string
  /** Hard eviction thresholds, such as `memory.available<500Mi`. */
  readonly evictionHard?: string | undefined
  /** Names and `prefix*` patterns that pods may set in addition to the safe sysctls. */
  readonly allowedUnsafeSysctls?: readonly string[]
  /** Tears down the fleet network when the agent stops. */
  readonly isTemporary?: boolean
}
