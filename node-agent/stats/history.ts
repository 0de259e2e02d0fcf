/**
 * Keeps 15 minutes of usage in memory, with a point every 10 s for the machine and each unit and pod. Points are
 * aligned to the wall clock, so that series from different machines can be combined.
 */
import type { LoadSeries } from '../../lib/domain/agent-api/stats-history.ts'
import type { UsageSample } from './sample.ts'
import type { Usage } from './usage.ts'

export const STEP_MS = 10_000
export const STEPS_PER_MINUTE = 6
export const POINTS = 90
/** Further subjects are not tracked until others expire. */
const MAX_SUBJECTS = 1_000

const GROUP = ['cpu', 'memory'] as const
const MACHINE = [...GROUP, 'diskUsed', 'diskRead', 'diskWritten', 'networkReceived', 'networkSent'] as const
type Field = (typeof MACHINE)[number]
export type Point = Readonly<Partial<Record<Field | 'diskCapacity', number | undefined>>>

/** `''` for the machine, `unit/NAME` or `pod/UID`. */
export type Subject = '' | `unit/${string}` | `pod/${string}`

export interface StepPoints {
  /** The end of the measured period, in steps since the epoch. */
  readonly step: number
  readonly points: readonly (readonly [Subject, Point])[]
}

export function stepAt(timeMs: number): number {
  return Math.round(timeMs / STEP_MS)
}

/** The minute since the epoch in which a step was measured. */
export function minuteOfStep(step: number): number {
  return Math.floor((step - 1) / STEPS_PER_MINUTE)
}

interface SeriesBuffer {
  readonly fields: readonly Field[]
  /** Consecutive ring buffers, one per field. NaN marks a missing point. */
  readonly values: Float32Array
  /** The last step with a measurement. */
  seenAt: number
}

export class LoadHistory {
  readonly #tracks = new Map<Subject, SeriesBuffer>()
  /** Steps are counted from the epoch. */
  #first = 0
  #last = 0

  /** Records and returns the usage between two samples. */
  record(before: UsageSample, now: UsageSample): StepPoints {
    const measured = { step: stepAt(Date.parse(now.time)), points: [...pointsOf(before, now)] }
    this.add(measured)
    return measured
  }

  add({ step, points }: StepPoints): void {
    // The clock was set back, so the existing points are out of order.
    if (step <= this.#last) this.#tracks.clear()
    if (this.#tracks.size === 0) this.#first = step
    for (const track of this.#tracks.values()) clear(track, Math.max(this.#last + 1, step - POINTS + 1), step)
    this.#last = step
    for (const [subject, point] of points) this.#put(subject, point)
    for (const [subject, { seenAt }] of this.#tracks) if (seenAt <= step - POINTS) this.#tracks.delete(subject)
  }

  #put(subject: Subject, point: Point): void {
    let track = this.#tracks.get(subject)
    if (track === undefined) {
      if (this.#tracks.size >= MAX_SUBJECTS) return
      const fields = subject === '' ? MACHINE : GROUP
      track = { fields, values: new Float32Array(fields.length * POINTS).fill(Number.NaN), seenAt: 0 }
      this.#tracks.set(subject, track)
    }
    track.seenAt = this.#last
    for (const [at, field] of track.fields.entries())
      track.values[at * POINTS + (this.#last % POINTS)] = point[field] ?? Number.NaN
  }

  /** The steps of the newest minute, which may be incomplete. */
  lastMinute(): StepPoints[] {
    const first = Math.max(this.#first, minuteOfStep(this.#last) * STEPS_PER_MINUTE + 1)
    const steps: StepPoints[] = []
    for (let step = first; step <= this.#last; step++) {
      const tracks = [...this.#tracks].filter(([, { seenAt }]) => seenAt >= step)
      steps.push({ step, points: tracks.map(([subject, track]) => [subject, pointAt(track, step)]) })
    }
    return steps
  }

  /** The points after `sinceMs`. All subjects share the same timestamps. */
  read(subject: Subject, sinceMs = 0): Pick<LoadSeries, 'stepSeconds' | 'end' | 'series'> {
    const first = Math.max(this.#first, this.#last - POINTS + 1, Math.floor(sinceMs / STEP_MS) + 1)
    const count = this.#tracks.size === 0 ? 0 : Math.max(0, this.#last - first + 1)
    const track = this.#tracks.get(subject)
    const pointsOf = (field: Field, at: number) =>
      Array.from({ length: count }, (_, index) =>
        roundValue(field, track?.values[at * POINTS + ((first + index) % POINTS)] ?? Number.NaN),
      )
    const fields = subject === '' ? MACHINE : GROUP
    return {
      stepSeconds: STEP_MS / 1_000,
      end: new Date((this.#last || Math.floor(Date.now() / STEP_MS)) * STEP_MS).toISOString().replace('.000Z', 'Z'),
      series: Object.fromEntries(fields.map((field, at) => [field, pointsOf(field, at)])),
    }
  }
}

function pointAt({ fields, values }: SeriesBuffer, step: number): Point {
  const valueAt = (at: number): number => values[at * POINTS + (step % POINTS)] ?? Number.NaN
  return Object.fromEntries(fields.map((field, at) => [field, roundValue(field, valueAt(at)) ?? undefined]))
}

function clear({ fields, values }: SeriesBuffer, from: number, to: number): void {
  for (let step = from; step <= to; step++)
    for (let at = 0; at < fields.length; at++) values[at * POINTS + (step % POINTS)] = Number.NaN
}

/** Rounds bytes to integers and cores to four decimal places. */
function roundValue(field: Field, value: number): number | null {
  if (Number.isNaN(value)) return null
  return field === 'cpu' ? Math.round(value * 1e4) / 1e4 : Math.round(value)
}

function* pointsOf(before: UsageSample, now: UsageSample): Generator<readonly [Subject, Point]> {
  const seconds = (now.atMs - before.atMs) / 1_000
  const groupPoint = (usage: Usage, earlier: Usage | undefined): Point => ({
    cpu: rate(earlier?.cpuNs, usage.cpuNs, seconds * 1e9),
    memory: usage.memory?.workingSetBytes,
  })
  const traffic = ({ interfaces, defaultInterface }: UsageSample) =>
    interfaces.find(({ name }) => name === defaultInterface)
  const [earlier, later] = [traffic(before), traffic(now)]
  yield [
    '',
    {
      ...groupPoint(now.machine, before.machine),
      diskUsed: now.disk?.usedBytes,
      diskCapacity: now.disk?.capacityBytes,
      diskRead: rate(before.disks.readBytes, now.disks.readBytes, seconds),
      diskWritten: rate(before.disks.writtenBytes, now.disks.writtenBytes, seconds),
      networkReceived: rate(earlier?.rxBytes, later?.rxBytes, seconds),
      networkSent: rate(earlier?.txBytes, later?.txBytes, seconds),
    },
  ]
  for (const [name, usage] of now.units) yield [`unit/${name}`, groupPoint(usage, before.units.get(name))]
  const containers = new Map(before.pods.flatMap((pod) => [...pod.containers]))
  for (const { pod, containers: containerSamples } of now.pods) {
    const points = [...containerSamples].map(([id, usage]) => {
      const isNew = Date.parse(usage.startedAt) >= Date.parse(before.time)
      return groupPoint(usage, isNew ? { cpuNs: 0 } : containers.get(id))
    })
    yield [`pod/${pod.uid}`, { cpu: sumOf(points, 'cpu'), memory: sumOf(points, 'memory') }]
  }
}

/** After a counter reset, only the usage since the reset is known. */
function rate(before: number | undefined, now: number | undefined, per: number): number | undefined {
  if (before === undefined || now === undefined) return undefined
  return (now < before ? now : now - before) / per
}

/** Undefined if no point has the field. */
export function sumOf(points: readonly Point[], field: keyof Point): number | undefined {
  const known = points.flatMap((point) => point[field] ?? [])
  return known.length === 0 ? undefined : known.reduce((total, value) => total + value, 0)
}
