/** Keeps a compromised machine from attracting the workloads, and so the Secrets, that are reserved for other machines. */
import { type Identity, machineOf } from '../../crds/access/identity.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { Node } from '../../crds/kubernetes/index.ts'
import { isRestrictedNodeLabel } from '../../crds/kubernetes/well-known-keys.ts'
import { Machine } from '../../crds/machine/machine.ts'

/** Like Kubernetes' NodeRestriction, it also applies if RBAC grants the write. */
export function machineLabelGuard(
  identity: Identity,
  kind: Kind,
  refuse: (message: string) => Error,
): ((object: ApiObject, next?: ApiObject) => void) | undefined {
  if ((kind !== Machine && kind !== Node) || machineOf(identity) === undefined) return undefined
  return (object, next) => {
    if (next === undefined) return
    const before = next === object ? {} : (object.metadata.labels ?? {})
    const after = next.metadata.labels ?? {}
    const restricted = Object.keys({ ...before, ...after }).filter(isRestrictedNodeLabel)
    const changed = restricted.filter((key) => before[key] !== after[key])
    if (changed.length === 0) return
    const subject = `${kind.plural} ${JSON.stringify(object.metadata.name)}`
    throw refuse(`${subject} is forbidden: a machine is not allowed to modify labels: ${changed.join(', ')}`)
  }
}
