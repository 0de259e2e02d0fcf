/** The API that administers the managed etcd cluster and admits new servers. */
import type { KeyPair } from '../../pki/certificates.ts'

export const CONTROL_PLANE_PATH = '/flotilla.dev/control-plane'
export const MEMBERS_PATH = `${CONTROL_PLANE_PATH}/members`

/** One line of `flotilla etcd members`. */
export interface MemberReport {
  /** Hexadecimal, as etcd's own tools show it. */
  readonly id: string
  readonly name: string
  readonly role: 'leader' | 'member' | 'learner' | 'not started'
  readonly answers: boolean
  readonly version?: string
  readonly dbBytes?: number
  readonly dbBytesInUse?: number
  readonly clientUrls: readonly string[]
  readonly peerUrls: readonly string[]
  readonly alarms: readonly ('NOSPACE' | 'CORRUPT')[]
  /** For how long the reporting server has seen it vote, or wait for its promotion. Absent up to 0.3.0. */
  readonly observedSeconds?: number
  /** Why the member is unhealthy. */
  readonly problem?: string
}

export interface Condition {
  readonly type: 'Available' | 'FaultTolerant' | 'SpaceLeft' | 'Consistent'
  readonly status: 'True' | 'False'
  readonly message: string
}

/** The CA in PEM format, and the endpoints of the etcd members. */
export interface ControlPlaneCredentials {
  readonly caCertificate: string
  readonly caKey: string
  /** The old CA, during a rotation. */
  readonly old?: KeyPair | undefined
  readonly endpoints: readonly string[]
}
