/** Reads what `flotilla status` prints. While the store is down, it sends no request that would wait for the store. */

import { NAMESPACES } from '../../../lib/client/resources.ts'
import { type FleetReport, isStoreOutage, type Notice, type Problem } from '../../../lib/domain/diagnosis/report.ts'
import { readFleetReport } from '../../../lib/domain/operations/client/diagnosis.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { callRoute, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { VERSION } from '../../../lib/domain/operations/client/routes.ts'
import type { Session } from '../client/session.ts'
import type { InactivePolicy } from './inactive-policies.ts'

export interface ScopedReport extends FleetReport {
  /** Set if the problems and notices are limited to a namespace. The counts always cover the fleet. */
  readonly scope?: { readonly namespace: string; readonly problemsElsewhere: number }
}

interface Fleet {
  readonly version: string
  readonly report: ScopedReport
  readonly inactive: readonly InactivePolicy[]
}

/** Rejects if the namespace does not exist, because a misspelled one would pass for healthy. */
export async function readFleet(session: Session, namespace: string | undefined): Promise<Fleet> {
  const { api, signal } = session
  const isServerReady = await api.findReadyServer(signal)
  const versionRead = callRoute(api, VERSION, { signal })
  const [{ gitVersion: version = 'unknown' }, report, policies] = await Promise.all([
    versionRead,
    readFleetReport(session, isServerReady),
    // Loading the schemas is slow, so it happens while the server works on the report.
    namespace ? undefined : versionRead.then(() => import('./inactive-policies.ts')),
  ])
  const hasStore = !report.problems.some(isStoreOutage)
  if (namespace && hasStore)
    await readObject(api, NAMESPACES, namespace, { signal }).catch(
      warnIfForbidden(session, 'the namespace may not exist'),
    )
  if (namespace) return { version, report: limitToNamespace(report, namespace), inactive: [] }
  const found = hasStore ? await policies?.findInactivePolicies(session) : undefined
  const notChecked = [...new Set([...report.notChecked, ...(found?.notChecked ?? [])])]
  return { version, report: { ...report, notChecked }, inactive: found?.inactive ?? [] }
}

function limitToNamespace(report: FleetReport, namespace: string): ScopedReport {
  const isInside = ({ object }: Problem | Notice): boolean =>
    (object.kind === NAMESPACES.kind ? object.name : object.namespace) === namespace
  const problems = report.problems.filter((problem) => isInside(problem) || isStoreOutage(problem))
  return {
    ...report,
    scope: { namespace, problemsElsewhere: report.problemCount - problems.length },
    problems,
    problemCount: problems.length,
    progressing: report.progressing.filter(isInside),
    notices: report.notices.filter(isInside),
  }
}
