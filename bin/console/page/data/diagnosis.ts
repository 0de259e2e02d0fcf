/** Polls the API server's diagnosis, which `flotilla status` and `flotilla why` print too. */
import { gatherEvidence } from '../../../../lib/domain/diagnosis/evidence.ts'
import {
  type Assessment,
  type Cause,
  DIAGNOSIS_PATH,
  type FleetReport,
  type ObjectRef,
  type ObjectReport,
} from '../../../../lib/domain/diagnosis/report.ts'
import { call, readText } from './api.ts'
import { type Loaded, useLoaded, usePolled } from './loaded.ts'

const POLL_MS = 2_000

export function useFleetReport(limit: number): Loaded<FleetReport> {
  return usePolled(
    async () => (await call<FleetReport>('GET', `${DIAGNOSIS_PATH}?limit=${limit}`)).value,
    [limit],
    POLL_MS,
  )
}

async function assess(object: ObjectRef, detailed: boolean): Promise<Assessment | undefined> {
  // The console does not probe endpoints. Without `attempts`, the diagnosis would blame that on missing permissions.
  const body = { objects: [object], detailed, attempts: [], startup: !detailed }
  return (await call<ObjectReport>('POST', DIAGNOSIS_PATH, { body })).value.assessments[0]
}

/** Also loads again at once when `version` changes. */
export function useAssessment(object: ObjectRef, version: string | undefined): Loaded<Assessment | undefined> {
  return usePolled(() => assess(object, false), [version], POLL_MS)
}

/** Each machine's reason and the smallest fix, if the cause is a scheduling failure. Too expensive to poll. */
export function usePlacement(cause: Cause | undefined): Assessment | undefined {
  const object = cause?.reason === 'Unschedulable' || cause?.reason === 'NoMatchingMachine' ? cause.object : undefined
  const { value } = useLoaded(async () => object && (await assess(object, true)), [object?.name, cause?.message])
  return object && value
}

const LOG_LINES = 3

/** The last log lines and the preceding change, read with the user's own permissions. */
export function useEvidence(cause: Cause) {
  const { object, reason, message, since } = cause
  return useLoaded(() => gatherEvidence(cause, readText, LOG_LINES), [object.name, reason, message, since]).value
}
