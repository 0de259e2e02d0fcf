import type { Logger } from 'pino'
import * as z from 'zod'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { formatUse, type Offender } from '../../crds/machine/offenders.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { parseValidUnit } from '../../crds/unit/unit-trigger.ts'
import { backoffMs } from '../../lib/async/backoff.ts'
import { limiter } from '../../lib/async/limiter.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { memoizeByObject } from '../../lib/util/memoize.ts'
import { json } from '../records/formats.ts'
import { openRecord, type RecordFile } from '../records/store.ts'
import { Entry, type FilledLocation, type HoldKind, holdKindOf, type PodHold } from './holds.ts'
import { keyOfSubject, nameWorkload, objectOf, type Subject, templateOf } from './subjects.ts'

export type Offense = Pick<Offender, 'container' | 'volume' | 'claim' | 'directory' | 'resource' | 'used' | 'action'>

export interface Backoff {
  readonly message: string
  readonly untilMs: number
}

/** A list is undefined while the agent does not know it. */
export interface PresentWorkloads {
  readonly pods: readonly Readonly<Pod>[] | undefined
  readonly units: readonly Readonly<Unit>[] | undefined
}

interface OffendersOptions {
  readonly dataDir: string
  readonly events: Pick<EventRecorder, 'record'>
  readonly log: Logger
  readonly clock?: Pick<Clock, 'now'>
}

/** As for containers. */
const BACKOFF = { firstMs: 10_000, maxMs: 300_000, jitter: 0 }
const BACKOFF_RESET_MS = 900_000
const REPORT_MS = 3_600_000
/** A stopped pod that is deleted has a successor within this time, which must wait too. */
const SUCCESSION_MS = 60_000
const MAX_REPORTS = 20
const MAX_ENTRIES = 200
const POD_BACKOFFS: Readonly<Partial<Record<HoldKind, Pick<PodHold, 'reason' | 'discards'>>>> = {
  LosesMemoryVolumes: { reason: 'MemoryExhausted', discards: false },
  LosesStorage: { reason: 'DiskExhausted', discards: true },
}

export async function openOffenders(options: OffendersOptions): Promise<Offenders> {
  const file = openRecord(options.dataDir, 'offenders', json(z.array(Entry)))
  return new Offenders(options, file, (await file.read()) ?? [])
}

export class Offenders {
  readonly #options: OffendersOptions
  readonly #file: RecordFile<Entry[]>
  /** Oldest first. */
  readonly #entries: Map<string, Entry>
  readonly #listeners = new Set<() => void>()
  readonly #serializeWrites = limiter(1)

  constructor(options: OffendersOptions, file: RecordFile<Entry[]>, entries: readonly Entry[]) {
    this.#options = options
    this.#file = file
    this.#entries = new Map(entries.map((entry) => [keyOfEntry(entry), entry]))
  }

  /** Starts the workload's backoff, unless it was only throttled. With `filled`, it also waits for `release`. */
  report(subject: Subject, offense: Offense, filled?: FilledLocation): void {
    const nowMs = this.#nowMs()
    const subjectKey = keyOfSubject(subject)
    const key = keyOfEntry({ subjectKey, offender: offense })
    const earlier = this.#entries.get(key)
    if (offense.action === 'Throttled' && earlier && this.#continuesThrottling(key, earlier)) return
    const offender = { workload: nameWorkload(subject), ...offense, time: new Date(nowMs).toISOString() }
    const identity = { isUnit: 'unit' in subject, subjectKey, template: templateOf(subject) }
    this.#entries.delete(key)
    this.#entries.set(key, { offender, ...identity, atMs: nowMs, repeats: this.#countRepeats(earlier), filled })
    for (const oldest of [...this.#entries.keys()].slice(0, -MAX_ENTRIES)) this.#entries.delete(oldest)
    this.#recordEvent(subject, offense)
    this.#commit()
  }

  /** The reports for the Machine's status. That of a stopped workload ends when it is released. */
  list(): Offender[] {
    const present = [...this.#entries.values()].filter(({ absentSinceMs }) => absentSinceMs === undefined)
    const current = present.filter((entry) => holdKindOf(entry) !== 'Released')
    return current.map(({ offender }) => offender).slice(-MAX_REPORTS)
  }

  /** The entries of the workloads that are stopped, or in their backoff. */
  listHeld(): Entry[] {
    return [...this.#entries.values()].filter((entry) => holdKindOf(entry) === 'AwaitsRoom' || this.findBackoff(entry))
  }

  findBackoff(entry: Entry): Backoff | undefined {
    const { offender, atMs, repeats } = entry
    const kind = holdKindOf(entry)
    if (kind === 'Throttled' || kind === 'Released') return undefined
    const delayMs = backoffMs(BACKOFF, repeats)
    // The clock may have been set back.
    if (Math.abs(this.#nowMs() - atMs) >= delayMs) return undefined
    const message = `killed, because it used ${formatUse(offender)}; it restarts after ${delayMs / 1_000} s`
    return { message, untilMs: atMs + delayMs }
  }

  /** Why the Unit must not run. A change of its spec ends that. */
  findUnitHold(unit: Readonly<Unit>): string | undefined {
    const subjectKey = keyOfSubject({ unit })
    const entry = this.listHeld().findLast((each) => each.subjectKey === subjectKey)
    if (entry?.filled) return entry.filled.message
    // The end of a hold starts the Unit, which would repeat a task such as a migration.
    return entry && !runsOnce(unit) ? this.findBackoff(entry)?.message : undefined
  }

  /** Why the pod must not run, if it restarts as a whole. The disk guard knows which pods wait for room. */
  findPodBackoff(pod: Readonly<Pod>): PodHold | undefined {
    const subjectKey = keyOfSubject({ pod })
    for (const entry of this.listHeld().filter((each) => each.subjectKey === subjectKey)) {
      const effect = POD_BACKOFFS[holdKindOf(entry)]
      const backoff = this.findBackoff(entry)
      if (effect && backoff) return { ...effect, message: backoff.message, restartsAtMs: backoff.untilMs }
    }
    return undefined
  }

  /** Lets a workload that has waited for room start again. */
  release(entry: Entry): void {
    const key = keyOfEntry(entry)
    if (this.#entries.get(key) !== entry) return
    this.#entries.set(key, { ...entry, filled: undefined })
    this.#commit()
  }

  /** Drops the entries that are old, and those of workloads that are gone or have changed. */
  prune({ pods, units }: PresentWorkloads): void {
    if (this.#file.isUnstored()) this.#store()
    if (this.#entries.size === 0) return
    const nowMs = this.#nowMs()
    const subjects: Subject[] = [...(pods ?? []).map((pod) => ({ pod })), ...(units ?? []).map((unit) => ({ unit }))]
    const templates = new Set(subjects.map(templateOf))
    let hasChanged = false
    for (const [key, entry] of this.#entries) {
      const isKnown = (entry.isUnit ? units : pods) !== undefined
      const aged = age(entry, isKnown ? templates.has(entry.template) : undefined, nowMs)
      if (aged) this.#entries.set(key, aged)
      else this.#entries.delete(key)
      hasChanged ||= aged !== entry
    }
    if (hasChanged) this.#commit()
  }

  /** Calls `onChange` after each change, until the returned function is called. The end of a backoff is no change. */
  subscribe(onChange: () => void): () => void {
    this.#listeners.add(onChange)
    return () => void this.#listeners.delete(onChange)
  }

  /** Resolves when the changes so far have been written, or have failed. */
  flush(): Promise<void> {
    return this.#serializeWrites(async () => undefined)
  }

  #nowMs(): number {
    return (this.#options.clock ?? systemClock).now().getTime()
  }

  /** Throttling is reported once, and must not end the backoff of a kill. */
  #continuesThrottling(key: string, earlier: Entry): boolean {
    if (holdKindOf(earlier) !== 'Throttled') return this.findBackoff(earlier) !== undefined
    this.#entries.set(key, { ...earlier, atMs: this.#nowMs() })
    return true
  }

  /** A kill during the backoff is of a process that systemd had restarted before the agent stopped the Unit. */
  #countRepeats(earlier: Entry | undefined): number {
    if (earlier === undefined || holdKindOf(earlier) === 'Throttled') return 0
    if (this.#nowMs() - earlier.atMs > BACKOFF_RESET_MS) return 0
    return this.findBackoff(earlier) ? earlier.repeats : earlier.repeats + 1
  }

  #recordEvent(subject: Subject, offense: Offense): void {
    const type = 'pod' in subject ? { apiVersion: 'v1', kind: 'Pod' } : { apiVersion: Unit.apiVersion, kind: Unit.kind }
    const message = `used ${formatUse(offense)}, and was ${offense.action.toLowerCase()}`
    const { metadata } = objectOf(subject)
    this.#options.events.record({ ...type, metadata }, { type: 'Warning', reason: 'ExcessiveUse', message })
  }

  #commit(): void {
    for (const listener of this.#listeners) listener()
    this.#store()
  }

  /** The disk may be full, so nothing waits for the write, and `prune` repeats one that has failed. */
  #store(): void {
    const write = (): Promise<void> => this.#file.write([...this.#entries.values()])
    this.#serializeWrites(write).catch((err: unknown) => this.#options.log.debug({ err }, 'offenders not recorded'))
  }
}

const runsOnce = memoizeByObject(({ spec }: Readonly<Unit>): boolean => {
  const settings = parseValidUnit(spec)
  return settings?.last('Service', 'Type') === 'oneshot' && (settings.last('Service', 'Restart') ?? 'no') === 'no'
})

/** Returns the same entry if nothing has changed, and undefined if it has expired. */
function age(entry: Entry, isPresent: boolean | undefined, nowMs: number): Entry | undefined {
  const { atMs, absentSinceMs } = entry
  if (holdKindOf(entry) !== 'AwaitsRoom' && nowMs - atMs > REPORT_MS) return undefined
  if (absentSinceMs === undefined) return isPresent === false ? { ...entry, absentSinceMs: nowMs } : entry
  if (isPresent) return { ...entry, absentSinceMs: undefined }
  return nowMs - absentSinceMs < SUCCESSION_MS ? entry : undefined
}

function keyOfEntry({ subjectKey, offender }: { subjectKey: string; offender: Pick<Offender, 'resource'> }): string {
  return `${subjectKey} ${offender.resource}`
}
