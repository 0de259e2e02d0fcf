/** Remembers the workloads that the machine has acted against, for the Machine's status, and keeps such Units stopped. */
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Offender } from '../../crds/machine/offenders.ts'
import { Unit } from '../../crds/unit/unit.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { ownerChain } from '../../lib/workloads/owner-chain.ts'
import { uidOf } from '../bound-objects.ts'

export type Subject = { readonly pod: Readonly<Pod> } | { readonly unit: Readonly<Unit> }
export type Offense = Pick<Offender, 'container' | 'resource' | 'used' | 'action'>

/** Why a Unit must not run. */
export interface Hold {
  readonly message: string
  readonly isOver: () => boolean
}

export interface Offenders {
  /** Also records an Event, unless it repeats a report of throttling. */
  report(subject: Subject, offense: Offense): void
  withdraw(subject: Subject, resource: Offender['resource']): void
  list(): Offender[]
  /** Drops the reports that are old, and those of objects that are gone or, if they are Units, have changed. */
  prune(present: readonly Subject[]): void
  /** Stops the Unit until the hold is over, or its spec changes. */
  hold(unit: Readonly<Unit>, hold: Hold): void
  /** The message of the Unit's hold, if it has one. */
  findHold(unit: Readonly<Unit>): string | undefined
  /** Calls `onChange` after each new report or hold. */
  subscribe(onChange: () => void): void
}

interface Report {
  readonly offender: Offender
  readonly subjectKey: string
  readonly lastSeenMs: number
}

const REPORT_MS = 3_600_000
const MAX_REPORTS = 20

export function objectOf(subject: Subject): Readonly<Pod | Unit> {
  return 'pod' in subject ? subject.pod : subject.unit
}

/** A new limit replaces a pod, and changes the generation of a Unit. Either gets a new key. */
export function keyOfSubject(subject: Subject): string {
  return 'pod' in subject ? uidOf(subject.pod) : `${uidOf(subject.unit)} ${subject.unit.metadata.generation}`
}

function nameWorkload(subject: Subject): string {
  if ('unit' in subject) return `/${Unit.kind}/${subject.unit.metadata.name}`
  const owner = ownerChain(subject.pod).at(-1)
  return `${subject.pod.metadata.namespace}/${owner?.kind}/${owner?.name}`
}

export function createOffenders(events: Pick<EventRecorder, 'record'>): Offenders {
  /** By workload and resource, oldest first. */
  const reports = new Map<string, Report>()
  const holds = new Map<string, Hold>()
  const listeners: (() => void)[] = []
  const notify = (): void => {
    for (const listener of listeners) listener()
  }

  function report(subject: Subject, offense: Offense): void {
    const workload = nameWorkload(subject)
    const key = `${workload} ${offense.resource}`
    const earlier = reports.get(key)?.offender
    const isRepeated = offense.action === 'Throttled' && earlier?.action === offense.action
    const offender = isRepeated ? earlier : { workload, ...offense, time: new Date().toISOString() }
    if (!isRepeated) reports.delete(key)
    reports.set(key, { offender, subjectKey: keyOfSubject(subject), lastSeenMs: performance.now() })
    if (isRepeated) return
    const type = 'pod' in subject ? { apiVersion: 'v1', kind: 'Pod' } : { apiVersion: Unit.apiVersion, kind: Unit.kind }
    const message = `used ${offense.used} of the machine's ${offense.resource}, and was ${offense.action.toLowerCase()}`
    events.record(
      { ...type, metadata: objectOf(subject).metadata },
      { type: 'Warning', reason: 'ExcessiveUse', message },
    )
    notify()
  }

  function prune(present: readonly Subject[]): void {
    if (reports.size === 0 && holds.size === 0) return
    const keys = new Set(present.map(keyOfSubject))
    for (const key of holds.keys()) if (!keys.has(key)) holds.delete(key)
    const outdated = [...reports].filter(
      ([, { subjectKey, lastSeenMs }]) => !keys.has(subjectKey) || performance.now() - lastSeenMs > REPORT_MS,
    )
    for (const [key] of outdated) reports.delete(key)
    if (outdated.length > 0) notify()
  }

  return {
    report,
    prune,
    withdraw: (subject, resource) => {
      if (reports.delete(`${nameWorkload(subject)} ${resource}`)) notify()
    },
    list: () => Array.from(reports.values(), ({ offender }) => offender).slice(-MAX_REPORTS),
    hold: (unit, hold) => {
      holds.set(keyOfSubject({ unit }), hold)
      notify()
    },
    findHold: (unit) => {
      const key = keyOfSubject({ unit })
      if (holds.get(key)?.isOver()) holds.delete(key)
      return holds.get(key)?.message
    },
    subscribe: (onChange) => void listeners.push(onChange),
  }
}
