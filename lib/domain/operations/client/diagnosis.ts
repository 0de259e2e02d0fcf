/** The CLI's client of the diagnosis API. */
import { age } from '../../../../crds/kind/age.ts'
import { isApiError } from '../../../client/api-error.ts'
import { readTruncatedText } from '../../../http/response-body.ts'
import { withDeadline } from '../../../time/deadline.ts'
import { scaledTimeout } from '../../../time/timeouts.ts'
import { batches } from '../../../util/batches.ts'
import { printable } from '../../../util/printable.ts'
import { type Evidence, gatherEvidence, type RecentChange } from '../../diagnosis/evidence.ts'
import {
  type Assessment,
  type Cause,
  DIAGNOSIS_PATH,
  type FleetReport,
  formatRef,
  MAX_QUERIED_OBJECTS,
  type ObjectQuery,
  type ObjectRef,
  type ObjectReport,
} from '../../diagnosis/report.ts'
import { explainOldServer } from './fleet-info.ts'
import { callRoute, type Route } from './objects.ts'
import type { Reference } from './reference.ts'
import { FLEET_REPORT } from './routes.ts'
import type { ApiSession } from './session.ts'

type Reader = Pick<ApiSession, 'api' | 'signal'>

const OBJECT_REPORT: Route<ObjectReport, ObjectQuery> = { method: 'POST', path: DIAGNOSIS_PATH }
const EVIDENCE_TIMEOUT_MS = 4_000
const MAX_EVIDENCE_BYTES = 2 ** 20

export async function readFleetReport({ api, signal }: Reader, isServerReady = true): Promise<FleetReport> {
  const query = isServerReady ? {} : { unready: 'true' }
  return await callRoute(api, FLEET_REPORT, { query, signal }).catch(explainOldServer({ api, signal }))
}

/** Returns one assessment for each target, in order. An `ObjectRef` names a control plane check. */
export async function assess(
  { api, signal }: Reader,
  targets: readonly (Reference | ObjectRef)[],
  options: Omit<ObjectQuery, 'objects'> = {},
): Promise<Assessment[]> {
  const objects = targets.map((target) =>
    'type' in target
      ? { kind: target.type.kind, group: target.type.group, namespace: target.namespace, name: target.name }
      : target,
  )
  const assessments: Assessment[] = []
  for (const batch of batches(objects, MAX_QUERIED_OBJECTS)) {
    const body = { ...options, objects: batch }
    const report = await callRoute(api, OBJECT_REPORT, { body, signal }).catch(explainOldServer({ api, signal }))
    assessments.push(...report.assessments)
  }
  return assessments
}

/** Omits what is forbidden or does not arrive in time. */
export function readEvidence({ api, out, signal }: ApiSession, cause: Cause, lines?: number): Promise<Evidence> {
  const readText = (path: string) =>
    withDeadline(signal, scaledTimeout(EVIDENCE_TIMEOUT_MS), async (signal) => {
      const body = await api.stream(path, { accept: 'application/json, */*', silenceMs: 0, signal })
      return readTruncatedText(body, MAX_EVIDENCE_BYTES)
    }).catch((error: unknown) => {
      if (isApiError(error, 403)) out.warn('logs and changes that you may not read are not shown')
      throw error
    })
  return gatherEvidence(cause, readText, lines)
}

/** The root cause, the last log lines and the preceding change, as printable lines. */
export async function describeCause(session: ApiSession, cause: Cause, lines?: number): Promise<string[]> {
  return [formatCause(cause), ...formatEvidence(await readEvidence(session, cause, lines))]
}

export function formatCause({ object, machine, message }: Cause): string {
  const where = machine === undefined || object.kind === 'Machine' ? '' : ` on ${machine}`
  return printable(`${formatRef(object)}${where}: ${message}`)
}

export function formatEvidence({ log, change }: Evidence): string[] {
  return [...log.map((line) => `| ${line}`), ...(change ? [formatChange(change)] : [])].map(printable)
}

function formatChange({ object, action, user, time, summary }: RecentChange): string {
  const what = `${formatRef(object)} ${action.toLowerCase()}${user ? ` by ${user}` : ''} ${age(time, new Date())} ago`
  return `last change: ${what}${summary && `: ${summary}`}`
}
