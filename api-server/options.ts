/** The settings of an API server. */
import type { Logger } from 'pino'
import type { AuditOptions } from './audit/log.ts'
import type { OidcOptions } from './auth/oidc/id-tokens.ts'
import type { BackupSchedule } from './backups/index.ts'
import type { ControlPlane } from './http/routes/control-plane.ts'
import type { Limits } from './http/server/tls-server.ts'
import type { LegacyApiOptions } from './legacy-apis.ts'
import type { RotationParticipants } from './pki/ca-rotation.ts'
import type { Pki } from './pki/files.ts'
import type { NewFleetOptions } from './running-registry.ts'
import type { OpenOptions } from './store/open.ts'

export interface ApiServerOptions extends LegacyApiOptions, NewFleetOptions {
  readonly dataDir: string
  /** `HOST:PORT`. Port 0 selects a free port. */
  readonly listen: string
  /** Additional TLS listen addresses, for example on the machines' underlay network. */
  readonly additionalListen?: readonly string[]
  readonly store?: 'embedded' | 'etcd' | 'memory'
  /** Connection settings for the `etcd` store. */
  readonly etcd?: OpenOptions['etcd']
  /** Administration of the etcd member that this server manages. */
  readonly controlPlane?: ControlPlane
  /** Host to announce to the other servers and the agents. Enables announcing. */
  readonly advertise?: string
  /** Host in the admin kubeconfig. Defaults to the listen address. */
  readonly advertiseHost?: string
  /** Additional subject alternative names for the serving certificate. */
  readonly tlsSan?: readonly string[]
  readonly oidc?: OidcOptions
  /** `false` disables the audit log. Defaults to `audit.log` in the data directory. */
  readonly audit?: Partial<AuditOptions> | false
  /** Enables scheduled backups. */
  readonly backups?: BackupSchedule | undefined
  /** The operator's own key for the backup repository. */
  readonly backupKeyFile?: string | undefined
  /** The participants of a CA rotation, if the servers manage their own etcd. */
  readonly servers?: RotationParticipants
  /** An already opened PKI. Defaults to the one in the data directory. */
  readonly pki?: Pki
  /** Lifetime of issued certificates, for tests. Defaults to one year. */
  readonly certificateDays?: number
  /** `false` keeps the diagnosis out of the timeline, for tests. */
  readonly recordsProblems?: boolean
  /** The same for deployments, crashes, reboots and failovers. Defaults to `recordsProblems`. */
  readonly recordsChanges?: boolean
  /** Client timeouts, for tests. */
  readonly limits?: Partial<Limits>
  readonly log: Logger
}
