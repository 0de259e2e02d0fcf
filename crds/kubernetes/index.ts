/**
 * The Kubernetes built-in kinds that Flotilla serves, with upstream's schemas. Kinds that are only stored return a
 * warning.
 */
export { ADMISSION } from './admission.ts'
export { APIService } from './api-service.ts'
export {
  APPS,
  ControllerRevision,
  DaemonSet,
  Deployment,
  ReplicaSet,
  ReplicationController,
  StatefulSet,
} from './apps.ts'
export { AUTOSCALING } from './autoscaling.ts'
export { BATCH, CronJob, Job } from './batch.ts'
export { CertificateSigningRequest } from './certificate-signing-request.ts'
export { ConfigMap } from './config-map.ts'
export { CustomResourceDefinition } from './custom-resource-definition.ts'
export { PodDisruptionBudget } from './disruption-budget.ts'
export { EndpointSlice } from './endpoint-slice.ts'
export { Endpoints } from './endpoints.ts'
export { Event, RecordedEvent } from './event.ts'
export { FLOW_CONTROL } from './flow-control.ts'
export { IngressBeta } from './ingress-beta.ts'
export { Lease } from './lease.ts'
export { Namespace } from './namespace.ts'
export { NETWORK, NetworkPolicy } from './network.ts'
export { Node } from './node.ts'
export { Pod } from './pod/index.ts'
export { QUOTAS } from './quota.ts'
export { ClusterRole, ClusterRoleBinding, Role, RoleBinding } from './rbac.ts'
export { Secret } from './secret.ts'
export { Service } from './service.ts'
export { ServiceAccount } from './service-account.ts'
export { PersistentVolume, PersistentVolumeClaim, VOLUMES } from './storage.ts'
export { STORAGE_CLASSES, StorageClass } from './storage-classes.ts'
