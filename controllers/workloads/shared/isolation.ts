/** Resumes the rollouts that wait for a pod on an isolated machine. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { keyOf } from '../../../lib/client/informer.ts'
import { isIsolated } from '../../../lib/domain/machines/network-isolation.ts'
import { type Source, type Watch, watch } from './dependents.ts'

/** Isolation is rare, so each change requeues all owners. */
export function watchIsolation<Owner extends ApiObject>(machines: Source<Machine>, owners: Source<Owner>): Watch {
  return watch<Machine>(machines, (name, previous) =>
    isIsolated(previous) === isIsolated(machines.get(name)) ? [] : owners.list().map(keyOf),
  )
}
