/** The API that administers the managed etcd cluster. */

export const CONTROL_PLANE_PATH = '/flotilla.dev/control-plane'

/** One line of `flotilla cluster members`. */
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
  /** Why the member is unhealthy. */
  readonly problem?: string
}

export interface Condition {
  readonly type: 'Available' | 'FaultTolerant' | 'SpaceLeft'
  readonly status: 'True' | 'False'
  readonly message: string
}
