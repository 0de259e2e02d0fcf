/** Why a unit or pod has no machine. */

import { asUnits } from '../../../controllers/scheduler/pods.ts'
import { type Diagnosis, diagnose } from '../../../controllers/scheduler/simulate.ts'
import type { Storage } from '../../../controllers/scheduler/volume-claims.ts'
import { Machine, PersistentVolume, PersistentVolumeClaim, Pod, Unit } from '../../../crds/index.ts'
import type { Condition } from '../../../crds/kind/metadata.ts'
import { mentionsAnyMachine } from '../../../lib/domain/diagnosis/message-compat.ts'
import type { PartialObject, View } from '../view.ts'
import { isRebooting } from './machine.ts'
import { APPLY_GRACE_MS, afterGrace, CONTROLLER_GRACE_MS, failed, type HealthResult, PROGRESSING } from './result.ts'

export const UNSCHEDULABLE = 'Unschedulable'

type Refusal = { readonly [Field in 'message' | 'lastTransitionTime']?: Condition[Field] | null | undefined }

/** `refusal` is the scheduler's condition, if it is False. */
export function checkUnscheduled(object: PartialObject, refusal: Refusal | undefined, view: View): HealthResult {
  if (refusal === undefined) {
    const since = object.metadata.creationTimestamp ?? undefined
    // An older object has just been unbound, and there is no record of when.
    const hasNeverRun = (object.metadata.generation ?? 1) <= 1
    const failure = failed(object, 'NotScheduled', 'no scheduler has processed it', { since })
    return hasNeverRun ? afterGrace(failure, CONTROLLER_GRACE_MS, view) : PROGRESSING
  }
  const message = refusal.message ?? ''
  // It may be tied to a machine that is rebooting for an update.
  const rebooting = view.memoize('rebooting', () => view.list<Machine>(Machine).filter((one) => isRebooting(one, view)))
  const rebootingNames = rebooting.map(({ metadata }) => metadata.name)
  if (mentionsAnyMachine(message, rebootingNames)) return PROGRESSING
  const since = refusal.lastTransitionTime ?? undefined
  return afterGrace(failed(object, UNSCHEDULABLE, `not scheduled: ${message}`, { since }), APPLY_GRACE_MS, view)
}

/** Runs the scheduler's rules for each machine, if the query asks for that. The condition holds only a summary. */
export async function diagnoseScheduling(object: Readonly<Unit | Pod>, view: View): Promise<Diagnosis | undefined> {
  if (!view.query?.detailed || !view.canList(Machine) || !view.canList(Unit)) return undefined
  // One run takes time in proportion to the fleet, so a request gets only one.
  if (view.memoize('scheduling subject', () => object.metadata.uid) !== object.metadata.uid) return undefined
  return await view.memoize('scheduling', async () => {
    const storage =
      view.canList(PersistentVolume) && view.canList(PersistentVolumeClaim) ? createStorageLookup(view) : undefined
    const [subject] = object.kind === Pod.kind ? asUnits([object as Pod], storage) : [object as Unit]
    const units = [...(await view.scan<Unit>(Unit)), ...asUnits(await view.scan<Pod>(Pod), storage)]
    return subject && diagnose(subject, { machines: view.list<Machine>(Machine), units, now: view.now })
  })
}

function createStorageLookup(view: View): Storage {
  const claim = (key: string) => {
    const [namespace, name = ''] = key.split('/')
    return view.get<PersistentVolumeClaim>(PersistentVolumeClaim, namespace, name)
  }
  return {
    claims: { get: claim },
    volumes: {
      get: (name) => view.get<PersistentVolume>(PersistentVolume, undefined, name),
      list: () => [...view.list<PersistentVolume>(PersistentVolume)],
    },
  }
}
