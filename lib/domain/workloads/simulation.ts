/** The simulation API: what a failure, a drain or an update would do to the fleet. Runs in browsers too. */
import { formatRef, type ObjectRef } from '../diagnosis/report.ts'

/** POST takes a `SimulationQuery`, and returns `ok` and one `Impact` for each machine or step in `results`. */
export const SIMULATION_PATH = '/flotilla.dev/simulation'

export interface SimulationQuery {
  /** `failure` loses `machines` and those of `zone` together. `each` loses every machine by itself. */
  readonly scenario: 'failure' | 'each' | 'drain' | 'update'
  readonly machines?: readonly string[] | undefined
  readonly zone?: string | undefined
}

/** The effects with their headings, worst first. */
const HEADINGS = {
  down: 'Would be down',
  blocked: 'Would be blocked',
  noEndpoint: 'Would have no endpoint',
  interrupted: 'Would be interrupted',
  degraded: 'Would be degraded',
  budget: 'Budgets that would afterward allow no further eviction',
  onlyCopy: 'Data with no other copy',
  backedUp: 'Data with a backup',
  replicated: 'Data with a replica',
  moves: 'Would move',
  stays: 'Would keep running there',
  stops: 'Would stop with the machine',
  controlPlane: 'Control plane',
  hidden: 'Not shown',
}

export interface Finding {
  readonly effect: Exclude<keyof typeof HEADINGS, 'degraded'>
  /** With `down`: only this replica is, and the others keep its application serving. */
  readonly isDegraded?: true
  readonly object?: ObjectRef
  readonly from?: string
  readonly to?: string | undefined
  readonly message?: string | undefined
}

/** The settled state of the fleet without these machines. `ok`: nothing would be down or blocked. */
export type Impact = { readonly machines: readonly string[]; readonly ok: boolean; readonly findings: Finding[] }
export type SimulationReport = { readonly ok: boolean; readonly results: readonly Impact[] }

function sectionOf({ effect, isDegraded }: Finding): keyof typeof HEADINGS {
  return isDegraded ? 'degraded' : effect
}

export function isOutage(finding: Finding): boolean {
  return ['down', 'blocked', 'noEndpoint'].includes(sectionOf(finding))
}

export function describeImpact({ findings }: Impact): (readonly [heading: string, lines: string[]])[] {
  const describe = ({ object, from, to, message }: Finding) =>
    [object && formatRef(object) + (to ? ` from ${from} to ${to}` : from ? ` on ${from}` : ''), message].filter(Boolean)
  return Object.entries(HEADINGS).flatMap(([effect, heading]) => {
    const lines = findings.flatMap((each) => (sectionOf(each) === effect ? describe(each).join(': ') : []))
    return lines.length > 0 ? [[heading, lines.sort()] as const] : []
  })
}
