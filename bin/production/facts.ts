/** What the items of the checklist are judged by. */

import type { DNSName } from '../../crds/dns/dns-name.ts'
import * as kinds from '../../crds/index.ts'
import type { ObjectOf } from '../../crds/kind/kind.ts'
import { HorizontalPodAutoscaler } from '../../crds/kubernetes/autoscaling.ts'
import { IngressClass } from '../../crds/kubernetes/network.ts'
import { NotificationReceiver } from '../../crds/notification/receiver.ts'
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
  machines: kinds.Machine,
  subnets: kinds.Subnet,
  units: kinds.Unit,
  pods: kinds.Pod,
  deployments: kinds.Deployment,
  statefulSets: kinds.StatefulSet,
  daemonSets: kinds.DaemonSet,
  services: kinds.Service,
  ingressClasses: IngressClass,
  autoscalers: HorizontalPodAutoscaler,
  budgets: kinds.PodDisruptionBudget,
  volumes: kinds.PersistentVolume,
  claims: kinds.PersistentVolumeClaim,
  repositories: kinds.BackupRepository,
  backupPolicies: kinds.BackupPolicy,
  backups: kinds.VolumeBackup,
  copies: kinds.DataCopy,
  restoreTests: kinds.RestoreTest,
  namespaces: kinds.Namespace,
  networkPolicies: kinds.NetworkPolicy,
  clusterRoles: kinds.ClusterRole,
  clusterRoleBindings: kinds.ClusterRoleBinding,
  roleBindings: kinds.RoleBinding,
  updatePolicies: kinds.UpdatePolicy,
  receivers: NotificationReceiver,
}

type Lists = { readonly [Name in keyof typeof LISTED_KINDS]: readonly ObjectOf<(typeof LISTED_KINDS)[Name]>[] }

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
