/** The list of all kinds, from which discovery, routes, validation, OpenAPI and the CRD files are derived. */

import { BackupPolicy } from './backup/backup-policy.ts'
import { BackupRepository } from './backup/backup-repository.ts'
import { RestoreTest } from './backup/restore-test.ts'
import { VolumeBackup } from './backup/volume-backup.ts'
import { DNSName } from './dns/dns-name.ts'
import { LoadedImage } from './image/loaded-image.ts'
import type { Kind } from './kind/kind.ts'
import { CSI } from './kubernetes/csi.ts'
import { DEVICES } from './kubernetes/devices/index.ts'
import {
  ADMISSION,
  APIService,
  APPS,
  AUTOSCALING,
  BATCH,
  CertificateSigningRequest,
  ClusterRole,
  ClusterRoleBinding,
  ConfigMap,
  CustomResourceDefinition,
  EndpointSlice,
  Event,
  FLOW_CONTROL,
  IngressBeta,
  Lease,
  Namespace,
  NETWORK,
  Node,
  Pod,
  PodDisruptionBudget,
  QUOTAS,
  RecordedEvent,
  Role,
  RoleBinding,
  Secret,
  Service,
  ServiceAccount,
  STORAGE_CLASSES,
  VOLUMES,
} from './kubernetes/index.ts'
import { SERVICE_RANGES, ServiceCIDR } from './kubernetes/service-ranges.ts'
import { DataCopy } from './machine/data-copy.ts'
import { Machine } from './machine/machine.ts'
import { METRICS_KINDS } from './machine/resource-metrics.ts'
import { VolumeTransfer } from './machine/volume-transfer.ts'
import { NotificationReceiver } from './notification/receiver.ts'
import { Rollout } from './rollout/rollout.ts'
import { Subnet } from './subnet/subnet.ts'
import { Unit } from './unit/unit.ts'
import { UpdatePolicy } from './update-policy/update-policy.ts'
import { Upgrade } from './upgrade/upgrade.ts'

/** The kinds that are installed as CustomResourceDefinitions on an external kube-apiserver. */
export const FLOTILLA_KINDS: readonly Kind[] = [
  Machine,
  Unit,
  Subnet,
  UpdatePolicy,
  BackupRepository,
  BackupPolicy,
  VolumeBackup,
  VolumeTransfer,
  DataCopy,
  RestoreTest,
  NotificationReceiver,
  DNSName,
  Upgrade,
  LoadedImage,
  Rollout,
]
export const CORE_KINDS: readonly Kind[] = [
  Namespace,
  ConfigMap,
  Secret,
  ServiceAccount,
  Service,
  Pod,
  Node,
  Event,
  RecordedEvent,
  ...QUOTAS,
  EndpointSlice,
  Lease,
  PodDisruptionBudget,
  Role,
  ClusterRole,
  RoleBinding,
  ClusterRoleBinding,
  CertificateSigningRequest,
  CustomResourceDefinition,
  ...APPS,
  ...BATCH,
  ...AUTOSCALING,
  ...VOLUMES,
  ...STORAGE_CLASSES,
  ...CSI,
  ...NETWORK,
  ...SERVICE_RANGES,
  ...DEVICES,
  ...ADMISSION,
  ...FLOW_CONTROL,
  APIService,
  IngressBeta,
]
/** Metrics kinds come last, because kubectl resolves a name such as `units` to the first match. */
export const KINDS: readonly Kind[] = [...CORE_KINDS, ...FLOTILLA_KINDS, ...METRICS_KINDS]

export * from './kubernetes/index.ts'
export { NodeMetrics, PodMetrics, UnitMetrics } from './machine/resource-metrics.ts'
export {
  BackupPolicy,
  BackupRepository,
  DataCopy,
  LoadedImage,
  Machine,
  RestoreTest,
  Rollout,
  ServiceCIDR,
  Subnet,
  Unit,
  UpdatePolicy,
  Upgrade,
  VolumeBackup,
  VolumeTransfer,
}
