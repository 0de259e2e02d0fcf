/** Reduces the 10-second points of the machine, its units and its pods to one point per workload and minute. */
import { keyOf, MINUTE_MS, type UsagePoint, type UsageSubject } from '../../lib/domain/usage/points.ts'
import { minuteOfStep, type Point, type StepPoints, type Subject, sumOf } from './history.ts'

export interface MinutePoints {
  readonly timeMs: number
  readonly points: readonly UsagePoint[]
}

/** The subjects under which a point is filed. */
export type ResolveSubjects = (subject: Subject) => readonly UsageSubject[]

interface SubjectSteps {
  readonly subject: UsageSubject
  /** The points of the subject's pods or units, by step. */
  readonly steps: Map<number, Point[]>
}

/** Bounds the memory while the disk hangs. */
const MAX_FINISHED_MINUTES = 15

export class MinuteTotals {
  readonly #subjects = new Map<string, SubjectSteps>()
  #finished: MinutePoints[] = []
  #minute = 0
  #stepCount = 0

  add({ step, points }: StepPoints, resolve: ResolveSubjects): void {
    if (minuteOfStep(step) !== this.#minute) this.finishMinute()
    this.#minute = minuteOfStep(step)
    this.#stepCount += 1
    for (const [source, point] of points)
      for (const subject of resolve(source)) {
        const entry: SubjectSteps = this.#subjects.get(keyOf(subject)) ?? { subject, steps: new Map() }
        entry.steps.set(this.#stepCount, [...(entry.steps.get(this.#stepCount) ?? []), point])
        this.#subjects.set(keyOf(subject), entry)
      }
    if (minuteOfStep(step + 1) !== this.#minute) this.finishMinute()
  }

  finishMinute(): void {
    if (this.#stepCount === 0) return
    const points = [...this.#subjects.values()].map((entry) => reduceSteps(entry, this.#stepCount))
    this.#finished = [...this.#finished, { timeMs: this.#minute * MINUTE_MS, points }].slice(-MAX_FINISHED_MINUTES)
    this.#subjects.clear()
    this.#stepCount = 0
  }

  takeFinished(): MinutePoints[] {
    return this.#finished.splice(0)
  }
}

/** The CPU mean includes the steps in which the subject did not run, so that the means of machines can be added. */
function reduceSteps({ subject, steps }: SubjectSteps, stepCount: number): UsagePoint {
  const peakOf = (field: keyof Point): number | undefined => {
    const totals = [...steps.values()].flatMap((points) => sumOf(points, field) ?? [])
    return totals.length === 0 ? undefined : Math.max(...totals)
  }
  const cpu = sumOf([...steps.values()].flat(), 'cpu')
  return {
    subject,
    cpu: cpu === undefined ? undefined : cpu / stepCount,
    memory: peakOf('memory'),
    diskUsed: peakOf('diskUsed'),
    diskCapacity: peakOf('diskCapacity'),
  }
}
