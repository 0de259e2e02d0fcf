/** The result of mapping a Compose project. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { DependencyCondition } from '../schema.ts'

export interface ServiceDependency {
  /** Always an active service. */
  readonly service: string
  readonly condition: DependencyCondition
  /** The dependent service restarts when this one is updated. */
  readonly restart: boolean
  /** If false, a failure of this service only causes a warning. */
  readonly required: boolean
}

export interface MappedService {
  /** As the file spells it. */
  readonly name: string
  /** A Deployment, StatefulSet or Job. Its name does not depend on its kind or content. */
  readonly workload: ApiObject
  /** Its Secrets, Services, NetworkPolicies and Ingress, without the workload. They must exist before its pods do. */
  readonly objects: readonly ApiObject[]
  readonly dependsOn: readonly ServiceDependency[]
}

export interface MappedProject {
  readonly namespace: string
  /** All objects in order: the Namespace, the claims, the networks' policies, and each service's objects and workload. */
  readonly objects: readonly ApiObject[]
  /** Dependencies come first. */
  readonly services: readonly MappedService[]
  /** By the claim that takes its place: a mounted path that is absent or empty in this checkout. */
  readonly vacantPaths?: ReadonlyMap<string, string>
  readonly warnings: readonly string[]
  /** Each names a key and a remedy. If there is one, the objects are incomplete and must not be applied. */
  readonly refusals: readonly string[]
}
