/** The plan for the listed hosts, which is checked and then applied. */

import type { DebianPackage } from '../../../lib/os/debian-package.ts'
import type { Fleet } from './fleet.ts'
import type { Host } from './host.ts'
import type { HostSpec } from './host-spec.ts'
import type { Repair } from './repair/plan.ts'

/** A host, and what it is to become. */
export interface Candidate extends HostSpec {
  readonly host: Host
  readonly name: string
  /** False if it is a server already. */
  readonly becomesServer: boolean
  /** Set if the host is listed as a server, and has one that is down. */
  readonly repair?: Repair | undefined
  /** Undefined if the host needs no package. */
  readonly deb: DebianPackage | undefined
}

export interface Survey {
  readonly candidates: readonly Candidate[]
  /** Undefined if a fleet has to be created. */
  readonly fleet: Fleet | undefined
}
