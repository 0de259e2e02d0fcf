/** The endpoints, other than objects, that several commands call with `callRoute`. */
import { type History, REVISIONS, UNDO, type UndoRequest, type UndoResult } from '../../../client/history.ts'
import { objectPath, type ResourceType } from '../../../client/resources.ts'
import { DIAGNOSIS_PATH, type FleetReport } from '../../diagnosis/report.ts'
import { MEMBERS_PATH, type MemberReport } from '../../server-api/control-plane.ts'
import { SIMULATION_PATH, type SimulationQuery, type SimulationReport } from '../../workloads/simulation.ts'
import type { Route } from './objects.ts'

export const VERSION: Route<{ readonly gitVersion: string }> = { method: 'GET', path: '/version' }
export const FLEET_REPORT: Route<FleetReport> = { method: 'GET', path: DIAGNOSIS_PATH }
export const ETCD_MEMBERS: Route<{ readonly members: readonly MemberReport[] }> = { method: 'GET', path: MEMBERS_PATH }
export const SIMULATION: Route<SimulationReport, SimulationQuery> = { method: 'POST', path: SIMULATION_PATH }

export function historyRoute(type: ResourceType, name: string, namespace?: string): Route<History> {
  return { method: 'GET', path: `${objectPath(type, name, namespace)}/${REVISIONS}` }
}

export function undoRoute(type: ResourceType, name: string, namespace?: string): Route<UndoResult, UndoRequest> {
  return { method: 'POST', path: `${objectPath(type, name, namespace)}/${UNDO}` }
}
