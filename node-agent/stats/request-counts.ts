/**
 * Counts the requests of each Ingress by minute. A restarted agent reads HAProxy's whole buffer again, so a checkpoint
 * records what has been counted. It needs no sync, because the buffer does not survive a power cut either.
 */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Ingress } from '../../lib/domain/ingress/class.ts'
import {
  HOUR_MS,
  LATENCY_BOUNDS_S,
  MINUTE_MS,
  type UsagePoint,
  type UsageSubject,
} from '../../lib/domain/usage/points.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { type LoggedRequest, type RequestCounter, WEBSOCKET } from '../ingress/traffic.ts'
import type { MinutePoints } from './minutes.ts'

interface Tally {
  readonly ingress: Ingress
  requests: number
  errors: number
  /** Absent until there is a request, so that an idle Ingress takes little space. */
  latency?: number[]
}

/** The checkpoint has two files, because the time changes far more often than the list of UIDs. */
const TIME_FILE = 'counted-until'
const UIDS_FILE = 'counted-ingresses'

export class RequestCounts implements RequestCounter {
  readonly #directory: string
  readonly #startedUs = Date.now() * 1_000
  /** The checkpoint of the previous agent. */
  readonly #previous: { readonly untilUs: number; readonly uids: ReadonlySet<string> }
  readonly #savedFiles = new Map<string, string>()
  /** By the start of the minute, and the UID of the Ingress. */
  readonly #minutes = new Map<number, Map<string, Tally>>()
  /** By `namespace:name`. Undefined until the API server has sent them. */
  #ingresses: ReadonlyMap<string, Ingress> | undefined
  #countedUs: number
  #takenUs: number

  constructor(directory: string) {
    this.#directory = directory
    const time = readTextOrEmpty(join(directory, TIME_FILE))
    const untilUs = /^\d{16}$/.test(time) ? Math.min(Number(time), this.#startedUs) : this.#startedUs
    this.#previous = { untilUs, uids: new Set(readTextOrEmpty(join(directory, UIDS_FILE)).split('\n')) }
    this.#countedUs = untilUs
    this.#takenUs = untilUs
  }

  track(ingresses: readonly Ingress[]): void {
    this.#ingresses = new Map(ingresses.map((each) => [`${each.metadata.namespace}:${each.metadata.name}`, each]))
  }

  /** Includes deleted Ingresses whose counts have not been taken yet. */
  listIngresses(): Ingress[] {
    const tallies = [...this.#minutes.values()].flatMap((minute) => [...minute.values()])
    return [...(this.#ingresses?.values() ?? []), ...tallies.map(({ ingress }) => ingress)]
  }

  count({ ingress: key, timestampUs, status, durationMs }: LoggedRequest): void {
    const ingress = this.#ingresses?.get(key)
    if (ingress === undefined || !this.#isCountable(ingress, timestampUs)) return
    this.#countedUs = Math.max(this.#countedUs, timestampUs)
    const tally = this.#tallyOf(ingress, timestampUs / 1_000)
    tally.requests += 1
    if (status >= 500) tally.errors += 1
    if (status === WEBSOCKET) return
    const bucket = LATENCY_BOUNDS_S.findIndex((boundS) => durationMs / 1_000 <= boundS)
    tally.latency ??= LATENCY_BOUNDS_S.map(() => 0)
    tally.latency[bucket] = (tally.latency[bucket] ?? 0) + 1
  }

  /** Gives every Ingress a count in this minute, so that an idle one shows zero instead of a gap. */
  markServed(timeMs: number): void {
    for (const ingress of this.#ingresses?.values() ?? []) this.#tallyOf(ingress, timeMs)
  }

  /** Returns the counts since the last call. Those whose subject is not yet known are kept for up to an hour. */
  take(subjectOf: (ingress: Ingress) => UsageSubject | undefined): MinutePoints[] {
    const taken: MinutePoints[] = []
    for (const [timeMs, tallies] of this.#minutes) {
      const points: UsagePoint[] = []
      for (const [uid, { ingress, ...counts }] of tallies) {
        const subject = subjectOf(ingress)
        if (subject === undefined) continue
        points.push({ subject, ...counts })
        tallies.delete(uid)
      }
      if (points.length > 0) taken.push({ timeMs, points })
      if (tallies.size === 0 || timeMs < Date.now() - HOUR_MS) this.#minutes.delete(timeMs)
    }
    if (taken.length > 0) this.#takenUs = this.#countedUs
    return taken
  }

  /** Call it right before saving the taken counts, so that a crash cannot count a request twice. */
  async saveCheckpoint(): Promise<void> {
    if (this.#ingresses === undefined) return
    await this.#saveFile(UIDS_FILE, [...this.#ingresses.values()].map(uidOf).join('\n'))
    await this.#saveFile(TIME_FILE, String(this.#takenUs))
  }

  async #saveFile(name: string, content: string): Promise<void> {
    if (this.#savedFiles.get(name) === content) return
    await mkdir(this.#directory, { recursive: true, mode: 0o700 })
    await writeFile(join(this.#directory, name), content, { mode: 0o600 })
    this.#savedFiles.set(name, content)
  }

  /** A request from before this agent's start may have been counted, or belong to an earlier Ingress of that name. */
  #isCountable(ingress: Ingress, timestampUs: number): boolean {
    if (timestampUs >= this.#startedUs) return true
    const isClockSetBack = Date.now() * 1_000 < this.#startedUs
    return isClockSetBack || (timestampUs > this.#previous.untilUs && this.#previous.uids.has(uidOf(ingress)))
  }

  #tallyOf(ingress: Ingress, timeMs: number): Tally {
    const minuteMs = Math.floor(timeMs / MINUTE_MS) * MINUTE_MS
    const tallies = this.#minutes.get(minuteMs) ?? new Map<string, Tally>()
    const tally = tallies.get(uidOf(ingress)) ?? { ingress, requests: 0, errors: 0 }
    this.#minutes.set(minuteMs, tallies.set(uidOf(ingress), tally))
    return tally
  }
}

function uidOf({ metadata }: Ingress): string {
  return metadata.uid ?? ''
}
