/** The columns of `kubectl get units`. */

import { INSTANCE_OF } from '../keys/workloads.ts'
import { age } from '../kind/age.ts'
import type { ApiObject, Column } from '../kind/kind.ts'
import type { Condition } from '../kind/metadata.ts'
import type { UnitSockets } from '../machine/listening-sockets.ts'
import { ACTIVE, type ActiveReason, findAwaitedTrigger, PROGRESSING, READY, SCHEDULED } from './unit-conditions.ts'

export const UNIT_COLUMNS: readonly Column[] = [
  { name: 'Desired', type: 'string', jsonPath: '.spec.desiredState', description: 'Desired state.' },
  {
    name: 'Machine',
    type: 'string',
    jsonPath: '.spec.machineName',
    description: 'Machine that the unit is assigned to.',
  },
  {
    name: 'Active',
    type: 'string',
    jsonPath: '.status.systemd.activeState',
    description: 'Active state in systemd, or ready and desired instances of a replicated or Global unit.',
    cell: activeCell,
  },
  {
    name: 'Sub',
    type: 'string',
    jsonPath: '.status.systemd.subState',
    description: 'Sub-state in systemd, or waiting if a timer, socket or path unit will start the unit.',
    cell: subStateCell,
  },
  {
    name: 'Restarts',
    type: 'integer',
    jsonPath: '.status.systemd.restarts',
    description: 'Number of automatic restarts.',
  },
  {
    name: 'Scheduled',
    type: 'string',
    jsonPath: `.status.conditions[?(@.type=="${SCHEDULED}")].reason`,
    description: 'Reason of the Scheduled condition.',
    priority: 1,
  },
  {
    name: 'PID',
    type: 'integer',
    jsonPath: '.status.systemd.mainPID',
    description: 'ID of the main process.',
    priority: 1,
  },
  {
    name: 'Hash',
    type: 'string',
    jsonPath: '.status.hash',
    description: 'Hash of the unit file on the machine.',
    priority: 1,
  },
  { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
  {
    name: 'Reason',
    type: 'string',
    jsonPath: `.status.conditions[?(@.type=="${ACTIVE}")].reason`,
    description: 'Reason for the current state, with the result if the unit failed.',
    priority: 1,
    cell: reasonCell,
  },
  {
    name: 'Since',
    type: 'date',
    jsonPath: `.status.conditions[?(@.type=="${ACTIVE}")].lastTransitionTime`,
    description: 'Time since the state last changed.',
    priority: 1,
    cell: sinceCell,
  },
  {
    name: 'Holder',
    type: 'string',
    jsonPath: '.status.machineName',
    description: 'Machine that currently holds the unit. Differs from Machine while the unit is being moved.',
    priority: 1,
  },
  {
    name: 'Set',
    type: 'string',
    jsonPath: `.metadata.annotations.${INSTANCE_OF.replaceAll('.', String.raw`\.`)}`,
    description: 'Unit that this unit is an instance of.',
    priority: 1,
  },
  {
    name: 'Replicas',
    type: 'integer',
    jsonPath: '.spec.replicas',
    description: 'Desired number of instances. A Global unit has one per machine instead.',
    priority: 1,
  },
  {
    name: 'Listens',
    type: 'string',
    jsonPath: '.status.listens[*].port',
    description: 'Ports that the unit is listening on.',
    priority: 1,
    cell: (unit) => listensText(statusOf(unit).listens ?? []) || null,
  },
]

interface Status {
  readonly listens?: UnitSockets
  readonly machineName?: string
  readonly trigger?: { readonly name: string }
  readonly systemd?: {
    readonly activeState?: string
    readonly subState?: string
    readonly result?: string
    readonly exitStatus?: number
  }
  readonly conditions?: readonly Condition[]
  readonly readyReplicas?: number
  readonly desiredReplicas?: number
}

function statusOf({ status }: ApiObject): Status {
  return (status ?? {}) as Status
}

/** Its state in systemd is then only the last one that the machine reported. */
function isOnLostMachine(unit: ApiObject): boolean {
  const { systemd, conditions } = statusOf(unit)
  const active = conditions?.find(({ type }) => type === ACTIVE)
  return systemd !== undefined && active?.reason === 'MachineLost'
}

/** `3/3` for a set, which has no state of its own. */
function activeCell(unit: ApiObject): string | null {
  if (isOnLostMachine(unit)) return 'unknown'
  const { systemd, readyReplicas, desiredReplicas } = statusOf(unit)
  return desiredReplicas === undefined ? (systemd?.activeState ?? null) : `${readyReplicas ?? 0}/${desiredReplicas}`
}

function subStateCell(unit: ApiObject): string | null {
  if (isOnLostMachine(unit)) return 'unknown'
  const status = statusOf(unit)
  return findAwaitedTrigger(status) ? 'waiting' : (status.systemd?.subState ?? null)
}

/** `Failed: exit-code 1` */
function reasonCell(unit: ApiObject): string | null {
  const summary = summaryCondition(unit)
  if (summary === undefined) return null
  const exitResult = summary.type === ACTIVE && ENDED.has(summary.reason) ? formatExitResult(statusOf(unit)) : ''
  return exitResult === '' ? summary.reason : `${summary.reason}: ${exitResult}`
}

function sinceCell(unit: ApiObject, now: Date): string | null {
  const summary = summaryCondition(unit)
  return summary ? age(summary.lastTransitionTime, now) : null
}

/** Includes Starting, which is the reason of a unit in a restart loop. */
const ENDED: ReadonlySet<string> = new Set<ActiveReason>(['Failed', 'Starting'])
/** Results that come with an exit status or signal number. */
const NUMBERED: ReadonlySet<string> = new Set(['exit-code', 'signal', 'core-dump'])

function formatExitResult({ systemd: { result = '', exitStatus } = {} }: Status): string {
  if (result === 'success') return ''
  return NUMBERED.has(result) && exitStatus ? `${result} ${exitStatus}` : result
}

/** The condition that best summarizes the unit: the one that blocks it, if any. */
function summaryCondition(unit: ApiObject): Condition | undefined {
  const { machineName, conditions, desiredReplicas } = statusOf(unit)
  const find = (type: string) => conditions?.find((condition) => condition.type === type)
  if (desiredReplicas !== undefined) return find(PROGRESSING)
  const [scheduled, active, ready] = [find(SCHEDULED), find(ACTIVE), find(READY)]
  const isPlaced = Boolean((unit.spec as { machineName?: string }).machineName || machineName)
  const isCurrent = scheduled?.observedGeneration === unit.metadata.generation
  if (!isPlaced && scheduled?.status === 'False' && isCurrent) return scheduled
  if (active?.status === 'True' && ready?.status === 'False') return ready
  return active ?? scheduled
}

/** `8080/tcp,53/udp`, each port once. */
function listensText(listens: UnitSockets): string {
  return [...new Set(listens.map(({ port, protocol }) => `${port}/${protocol.toLowerCase()}`))].join(',')
}
