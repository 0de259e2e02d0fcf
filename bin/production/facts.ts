/** The facts by which the items of the checklist are judged. */

import type { DNSName } from '../../crds/dns/dns-name.ts'
import * as resources from '../../lib/client/resources.ts'
import type { StoredToken } from '../../lib/domain/access/bootstrap-token.ts'
import type { Assessment } from '../../lib/domain/diagnosis/report.ts'
import type { MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import type { SimulationReport } from '../../lib/domain/workloads/simulation.ts'
import type { DockerState } from '../install/live-restore/plan.ts'
import type { Host } from './hosts.ts'

/** A value, or why it could not be read. */
export type Observed<T> = { readonly value: T } | { readonly error: string }
export type ObservedByName<T> = ReadonlyMap<string, Observed<T>>

/** The facts that are all objects of a kind. */
export const LISTED_KINDS = {
  machines: resources.MACHINES,
  subnets: resources.SUBNETS,
  units: resources.UNITS,
  pods: resources.PODS,
  deployments: resources.DEPLOYMENTS,
  statefulSets: resources.STATEFUL_SETS,
  daemonSets: resources.DAEMON_SETS,
  services: resources.SERVICES,
  ingressClasses: resources.INGRESS_CLASSES,
  autoscalers: resources.AUTOSCALERS,
  budgets: resources.DISRUPTION_BUDGETS,
  volumes: resources.VOLUMES,
  claims: resources.CLAIMS,
  repositories: resources.BACKUP_REPOSITORIES,
  backupPolicies: resources.BACKUP_POLICIES,
  backups: resources.VOLUME_BACKUPS,
  copies: resources.DATA_COPIES,
  restoreTests: resources.RESTORE_TESTS,
  namespaces: resources.NAMESPACES,
  networkPolicies: resources.NETWORK_POLICIES,
  clusterRoles: resources.CLUSTER_ROLES,
  clusterRoleBindings: resources.CLUSTER_ROLE_BINDINGS,
  roleBindings: resources.ROLE_BINDINGS,
  updatePolicies: resources.UPDATE_POLICIES,
  receivers: resources.RECEIVERS,
}

type Lists = {
  readonly [Name in keyof typeof LISTED_KINDS]: readonly resources.ObjectOfType<(typeof LISTED_KINDS)[Name]>[]
}

export interface Site {
  readonly addresses: readonly string[]
  readonly maintainedBy: DNSName | undefined
}

export interface Facts extends Lists {
  readonly now: Date
  readonly hosts: ObservedByName<Host>
  /** By machine. The value is undefined if Docker is not installed. */
  readonly dockerDaemons: ObservedByName<DockerState | undefined>
  /** The number of servers that announce themselves. A server on the embedded store does not. */
  readonly announcedServers: number
  /** Undefined unless the servers manage their etcd. */
  readonly etcdMembers: readonly MemberReport[] | undefined
  readonly clocks: Assessment
  /** The simulated loss of each machine. */
  readonly machineLosses: SimulationReport
  /** Each Ingress host name, as the workstation resolves it. */
  readonly sites: ObservedByName<Site>
  readonly legacyClients: { readonly isDenied: boolean }
  readonly joinTokens: readonly StoredToken[]
  /** The names of the receivers' Secrets that have a heartbeat URL. */
  readonly heartbeatSecrets: readonly string[]
}

export type FactName = keyof Facts
export type Observations = { readonly [Name in FactName]?: Observed<Facts[Name]> }
