/** Scheduling diagnosis for an unscheduled unit or pod, with buttons for the suggested fix. */
import { useEffect, useState } from 'preact/hooks'
import type { Diagnosis } from '../../../../controllers/scheduler/simulate.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { RequestError } from '../data/api.ts'
import { actionForFix } from '../units/scheduling-fixes.ts'
import { Actions } from './actions.tsx'

export interface Placement {
  readonly diagnosis: Diagnosis | undefined
  /** Runs the diagnosis. Set only if the fleet is too large to run it automatically. */
  readonly ask: (() => void) | undefined
}

/** `waiting` is undefined if the object is already scheduled. */
export function usePlacement(waiting: Unit | Pod | undefined): Placement {
  const [isRequested, setRequested] = useState(false)
  const [known, setKnown] = useState<{ readonly diagnosis: Diagnosis | undefined }>()
  const about = waiting && `${waiting.metadata.uid} ${waiting.metadata.resourceVersion}`
  useEffect(() => {
    if (waiting === undefined) return setKnown(undefined)
    let isOver = false
    import('../units/scheduling-diagnosis.ts')
      .then(({ diagnosisOf }) => diagnosisOf(waiting, isRequested))
      .then(
        (diagnosis) => !isOver && setKnown({ diagnosis }),
        (error: unknown) => {
          // Users who may not list machines still see the scheduler's message.
          if (!(error instanceof RequestError)) throw error
        },
      )
    return () => {
      isOver = true
    }
  }, [about, isRequested])
  const isTooLarge = known !== undefined && known.diagnosis === undefined && !isRequested
  return { diagnosis: known?.diagnosis, ask: isTooLarge ? () => setRequested(true) : undefined }
}

export function PlacementFixes({ placement: { diagnosis, ask } }: { readonly placement: Placement }) {
  const fixes = [...new Set(diagnosis?.smallest?.refusals.map(({ fix }) => fix))]
  return (
    <div class="bar">
      <Actions actions={fixes.flatMap((fix) => actionForFix(fix) ?? [])} />
      {ask && (
        <button type="button" onClick={ask}>
          Check all machines
        </button>
      )}
    </div>
  )
}
