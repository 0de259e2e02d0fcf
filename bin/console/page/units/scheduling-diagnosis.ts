/**
 * Runs the scheduler's diagnosis in the browser. Loaded lazily. The diagnosis needs all machines, units and pods, so a
 * large fleet is read only on request.
 */
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import { type Diagnosis, diagnose } from '../../../../controllers/scheduler/simulate.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { call, RequestError } from '../data/api.ts'

/** Largest list that is read automatically. */
const MAX_AUTO_OBJECTS = 3_000
const PAGE_OBJECTS = 1_000
const FRESH_MS = 10_000

interface Fleet {
  readonly machines: readonly Machine[]
  readonly units: readonly Unit[]
}

interface Reading {
  readonly atMs: number
  readonly isWhole: boolean
  readonly read: Promise<Fleet | undefined>
}

let fleet: Reading | undefined

/**
 * Returns undefined if the fleet is too large and `isRequested` is false, or if the object is not yet eligible for
 * scheduling.
 */
export async function diagnosisOf(waiting: Unit | Pod, isRequested = false): Promise<Diagnosis | undefined> {
  const isFresh = fleet !== undefined && performance.now() - fleet.atMs < FRESH_MS && (fleet.isWhole || !isRequested)
  if (!isFresh) fleet = { atMs: performance.now(), isWhole: isRequested, read: readFleet(isRequested) }
  const known = await fleet?.read
  const [unit] = isPod(waiting) ? asUnits([waiting]) : [waiting]
  return known && unit && diagnose(unit, { ...known, now: new Date() })
}

function isPod(waiting: Unit | Pod): waiting is Pod {
  return waiting.kind === 'Pod'
}

async function readFleet(isWhole: boolean): Promise<Fleet | undefined> {
  const [machines, units, pods] = await Promise.all([
    readAll<Machine>('/apis/flotilla.dev/v1/machines', isWhole),
    readAll<Unit>('/apis/flotilla.dev/v1/units', isWhole),
    // Pods also consume resources, but are left out if the user may not list them.
    readAll<Pod>('/api/v1/pods', isWhole).catch((error: unknown) => {
      if (error instanceof RequestError) return []
      throw error
    }),
  ])
  return machines && units && pods && { machines, units: [...units, ...asUnits(pods)] }
}

interface List<T> {
  readonly metadata: { readonly continue?: string }
  readonly items: readonly T[]
}

async function readAll<T>(path: string, isWhole: boolean): Promise<readonly T[] | undefined> {
  const all: T[] = []
  let after = ''
  do {
    const { value } = await call<List<T>>('GET', `${path}?limit=${isWhole ? PAGE_OBJECTS : MAX_AUTO_OBJECTS}${after}`)
    all.push(...value.items)
    after = value.metadata.continue ? `&continue=${encodeURIComponent(value.metadata.continue)}` : ''
  } while (isWhole && after !== '')
  return after === '' ? all : undefined
}
