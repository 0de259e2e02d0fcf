/** The identity of a pod or Unit that the machine may act against. Pure. */
import type { Pod } from '../../crds/kubernetes/index.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { ownerChain } from '../../lib/domain/workloads/owner-chain.ts'
import { controllerUid } from '../../lib/domain/workloads/owner-references.ts'
import { uidOf } from '../bound-objects.ts'

export type Subject = { readonly pod: Readonly<Pod> } | { readonly unit: Readonly<Unit> }

export function objectOf(subject: Subject): Readonly<Pod | Unit> {
  return 'pod' in subject ? subject.pod : subject.unit
}

/** A new limit replaces a pod, and changes the generation of a Unit. Either gets a new key. */
export function keyOfSubject(subject: Subject): string {
  return 'pod' in subject ? uidOf(subject.pod) : `${uidOf(subject.unit)} ${subject.unit.metadata.generation}`
}

/** The same for a pod and its replacements, until the user changes the workload. */
export function templateOf(subject: Subject): string {
  if ('unit' in subject) return keyOfSubject(subject)
  const { pod } = subject
  return `${controllerUid(pod) ?? uidOf(pod)} ${pod.metadata.labels?.['controller-revision-hash']}`
}

/** As NAMESPACE/KIND/NAME. */
export function nameWorkload(subject: Subject): string {
  if ('unit' in subject) return `/${Unit.kind}/${subject.unit.metadata.name}`
  const owner = ownerChain(subject.pod).at(-1)
  return `${subject.pod.metadata.namespace}/${owner?.kind}/${owner?.name}`
}
