/** The facts about the fleet that every user may read, so that a command's result does not depend on the user's role. */
import type { IngressClass } from '../ingress/class.ts'

/** GET returns a `FleetInfo` to any authenticated user. */
export const FLEET_INFO_PATH = '/flotilla.dev/fleet-info'

/** The features that clients depend on, and that a server of version 0.4.0 lacks. */
export const SERVER_FEATURES = [
  // The kind DataCopy, and the admission rules that are based on it.
  'DataCopies',
  // The backup before an upgrade, and `spec.skipBackupFor`.
  'UpgradeBackup',
  // The admission of legacy clients' access, and of a restart of a stopped unit.
  'LegacyAccessAdmission',
  'UnitRestartAdmission',
  // Admission checks the ports that Services and pods open on the machines.
  'PortAdmission',
  // Workload controllers record the pods that have exited by themselves, and do not replace them.
  'RestartPolicies',
  // `/flotilla.dev/namespaces/NAME/rollout-review`.
  'RolloutReview',
  // Admission warns of the risks of a drain, a removal, a transfer and a backup schedule.
  'DataWarnings',
  // `namespaces/NAME/images`, and the refusal to delete a LoadedImage that is in use.
  'NamespaceImages',
  // The sessions of lib/domain/agent-api/image-pulls.ts.
  'ImagePulls',
  // `/flotilla.dev/logs`, and `units/NAME/log?machine=`.
  'LogSearch',
  // Deleting a user's token ends their bindings and requested tokens; admission checks users and CA rotations.
  'AccessRevocation',
  // Every user with the role cluster-admin may take a backup.
  'NamedAdministrators',
  // `/flotilla.dev/usage`.
  'UsageHistory',
  // The kind DNSName.
  'DNSNames',
  // `/flotilla.dev/timeline`.
  'Timeline',
  // `persistentvolumeclaims/NAME/files`.
  'ClaimFiles',
  // `ingresses/NAME/check`, and the annotation that admits the proxies to isolated pods.
  'IngressChecks',
  // The kind Rollout. A server of version 0.5.0 lacks it too.
  'Rollouts',
] as const

export type ServerFeature = (typeof SERVER_FEATURES)[number]

export interface MachineInfo {
  readonly name: string
  /** In Docker's spelling. Undefined until the agent has reported it. */
  readonly architecture?: string | undefined
  /** False for a machine that runs only units. */
  readonly hasDocker: boolean
  /** Whether a new pod without tolerations can be scheduled on it now. */
  readonly acceptsPods: boolean
  /** Names and `prefix*` patterns. */
  readonly allowedUnsafeSysctls?: readonly string[] | undefined
  /** Undefined until the agent has reported its version. */
  readonly agentFeatures?: readonly string[] | undefined
}

export interface FleetInfo {
  /** A newer server also lists names that this release does not know. */
  readonly features: readonly string[]
  /** The server's `--lease-duration`, which hosts take when they join. Servers up to 0.5.0 omit it. */
  readonly leaseDurationSeconds?: number
  /** Sorted by name. */
  readonly machines: readonly MachineInfo[]
  /** With only the annotations that mark the default class, and name the ACME directory and the DNS zones. */
  readonly ingressClasses: readonly IngressClass[]
}
