/** The health of an application, which is all that runs in one namespace. Pure. */
import { type FleetReport, isStoreOutage, type Notice, type Problem } from '../../../../lib/domain/diagnosis/report.ts'
import { pluralize } from '../components/indicators.tsx'
import type { State } from '../format/states.ts'

export function reportOfNamespace(report: FleetReport, namespace: string): FleetReport {
  const isInside = ({ object }: Problem | Notice): boolean => object.namespace === namespace
  const problems = report.problems.filter(isInside)
  return {
    ...report,
    problems,
    problemCount: problems.length,
    progressing: report.progressing.filter(isInside),
    notices: report.notices.filter(isInside),
  }
}

const UNKNOWN: State = { label: 'health unknown', tone: 'unknown' }

/** `report` covers the fleet, and is undefined if the diagnosis is unavailable. `workloads` omits Jobs and CronJobs. */
export function appState(report: FleetReport | undefined, namespace: string, workloads: readonly State[]): State {
  if (report === undefined || report.problems.some(isStoreOutage)) return UNKNOWN
  const { problemCount, progressing } = reportOfNamespace(report, namespace)
  if (problemCount > 0) return { label: pluralize(problemCount, 'problem'), tone: 'broken' }
  if (report.problemCount > report.problems.length) return UNKNOWN
  if (progressing.some(({ isDown }) => isDown)) return { label: 'not available yet', tone: 'working' }
  const isStopped = workloads.every(({ tone }) => tone === 'quiet')
  const notable = isStopped ? workloads[0] : workloads.find(({ tone }) => tone === 'working')
  return notable ?? { label: 'no problems', tone: 'well' }
}

export function isLongRunning(kind: string): boolean {
  return kind !== 'Job' && kind !== 'CronJob'
}
