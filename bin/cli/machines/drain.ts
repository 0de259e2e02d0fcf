/**
 * `flotilla drain`, `cordon`, `uncordon` and `machine remove`: update the Machine and report the controllers' progress.
 */

import { MACHINE_LEASES } from '../../../crds/group.ts'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import type { Condition } from '../../../crds/kind/metadata.ts'
import { DRAIN_TAINT, DRAINED, drainTaint, isDraining, withoutDrain } from '../../../crds/machine/drain.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import { MACHINES, objectPath, UNITS } from '../../../lib/client/resources.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { listObjects, patchWithRetry, readObject } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { isTransientError } from '../client/watch.ts'
import { printable } from '../terminal/output.ts'
import { moveVolumesOff } from '../volumes/move.ts'
import { warnOfLocalData } from './local-data.ts'

export interface DrainOptions {
  readonly timeout: string
  readonly parallel?: string
  readonly output?: string
  readonly moveVolumes?: boolean | undefined
  /** The machine is deleted afterward. */
  readonly isRemoval?: boolean
}

type Spec = NonNullable<Machine['spec']>
/** Returns undefined if no change is needed. */
type Change = (machine: Readonly<Machine>) => Partial<Spec> | undefined

const POLL_INTERVAL_MS = 200

/** Returns 0 when drained and 1 on timeout. The drain continues after Ctrl-C. */
export async function drain(session: Session, word: string, options: DrainOptions): Promise<number> {
  const { out, signal } = session
  const name = machineNameOf(word)
  const [timeoutMs, parallel] = [parseDurationMs(options.timeout), parallelOf(options.parallel)]
  if (options.moveVolumes && !(await moveVolumes(session, name, options))) return 1
  const endMs = timeoutMs === 0 ? Number.POSITIVE_INFINITY : performance.now() + timeoutMs
  const progress = createDrainProgress(session, name, options.output !== 'json')
  const localData = await warnOfLocalData(session, name)
  try {
    await progress.begin(() => change(session, name, drainPatch(parallel)))
    const isDone = await follow(session, progress, endMs)
    if (options.output === 'json') await out.line(JSON.stringify({ ...progress.result(), ...localData }, null, 4))
    if (isDone) return 0
    out.note(`error: ${name} is not drained after ${options.timeout}: ${progress.result().message}`)
    out.note(drainContinuesNote(name))
    return 1
  } catch (error) {
    if (signal.aborted && !out.isBroken) out.note(drainContinuesNote(name))
    throw error
  }
}

/** Runs before the drain, so that the workloads keep running while their data is copied. */
async function moveVolumes(session: Session, name: string, { isRemoval = false }: DrainOptions): Promise<boolean> {
  await change(session, name, cordonPatch)
  if (await moveVolumesOff(session, name, isRemoval)) return true
  session.out.note(`${name} is cordoned and not drained; repeat the command, or run: flotilla uncordon ${name}`)
  return false
}

const cordonPatch: Change = ({ spec }) => (spec?.unschedulable ? undefined : { unschedulable: true })

function drainContinuesNote(name: string): string {
  return `the drain of ${name} continues; to cancel it: flotilla uncordon ${name}`
}

async function follow({ signal }: Session, progress: DrainProgress, endMs: number): Promise<boolean> {
  for (;;) {
    try {
      if (await progress.poll()) return true
    } catch (error) {
      // The drain continues while the server restarts, so keep polling.
      if (signal.aborted || !isTransientError(error)) throw error
    }
    const leftMs = endMs - performance.now()
    if (leftMs <= 0) return false
    await sleep(systemClock, Math.min(POLL_INTERVAL_MS, leftMs), signal)
    signal.throwIfAborted()
  }
}

export async function cordon(session: Session, words: readonly string[]): Promise<void> {
  for (const name of words.map(machineNameOf)) {
    const isNew = await change(session, name, cordonPatch)
    await session.out.line(`machine/${name} ${isNew ? 'cordoned' : 'was cordoned already'}`)
  }
}

/** Also cancels a drain. Moved workloads do not return. */
export async function uncordon(session: Session, words: readonly string[]): Promise<void> {
  for (const name of words.map(machineNameOf)) {
    const isNew = await change(session, name, uncordonPatch)
    await session.out.line(`machine/${name} ${isNew ? 'uncordoned' : 'was not cordoned'}`)
  }
}

function uncordonPatch(machine: Readonly<Machine>): Partial<Spec> | undefined {
  const taint = drainTaint(machine)
  if (!machine.spec?.unschedulable && taint === undefined) return undefined
  return { unschedulable: false, ...(taint && { taints: withoutDrain(machine) }) }
}

export interface RemoveOptions {
  readonly timeout: string
  readonly force?: boolean
  readonly moveVolumes?: boolean
}

/**
 * Deleting the Machine revokes its certificate. The Lease is deleted too, so that a later machine cannot inherit it.
 */
export async function removeMachine(
  session: Session,
  word: string,
  { timeout, force, moveVolumes }: RemoveOptions,
): Promise<number> {
  const { api, out, signal } = session
  const name = machineNameOf(word)
  if (force && moveVolumes) throw new Error('--force skips the drain, so it cannot be combined with --move-volumes')
  if (!force && (await drain(session, name, { timeout, moveVolumes, isRemoval: true })) !== 0) {
    if (!moveVolumes) out.note(`to remove it anyway, with its workloads: flotilla machine remove ${name} --force`)
    return 1
  }
  if (force) await warnOfLocalData(session, name)
  await api.request('DELETE', objectPath(MACHINES, name), { signal })
  const lease = `/apis/coordination.k8s.io/v1/namespaces/${MACHINE_LEASES}/leases/${name}`
  await api.request('DELETE', lease, { signal }).catch(ignoreApiError(404))
  await out.line(`machine/${name} removed: its certificate is revoked and its name can be reused`)
  return 0
}

/** A drain in progress keeps its parallelism unless a new value is given. */
function drainPatch(parallel: string | undefined): Change {
  return (machine) => {
    if (isDraining(machine) && (parallel === undefined || drainTaint(machine)?.value === parallel)) return undefined
    const taint = {
      key: DRAIN_TAINT,
      effect: 'NoSchedule' as const,
      ...(parallel !== undefined && { value: parallel }),
    }
    return { unschedulable: true, taints: [...withoutDrain(machine), taint] }
  }
}

/** Returns whether the machine's spec needed a change. */
async function change(session: Session, name: string, next: Change): Promise<boolean> {
  const { patch } = await patchWithRetry(session, MACHINES, name, (machine) => {
    const spec = next(machine as unknown as Readonly<Machine>)
    return { patch: spec && { spec } }
  })
  return patch !== undefined
}

export function machineNameOf(word: string): string {
  return word.replace(/^(?:machines?|ma|nodes?|no)(?:\.flotilla\.dev)?\//i, '')
}

function parallelOf(text: string | undefined): string | undefined {
  if (text === undefined || /^[1-9]\d{0,3}$/.test(text)) return text
  throw new Error(`--parallel must be a positive number, not "${text}"`)
}

interface DrainResult {
  readonly machine: string
  readonly drained: boolean
  readonly message: string
  /** Units that left during the drain, and their new machines; '' if not yet scheduled. */
  readonly moved: Readonly<Record<string, string>>
  /** Units still on the machine. */
  readonly left: readonly string[]
}

interface DrainProgress {
  /** Lists the units before starting the drain, because they may leave before the first poll. */
  begin(requestDrain: () => Promise<unknown>): Promise<void>
  /** Polls once and prints changes. Returns true when the machine is drained. */
  poll(): Promise<boolean>
  /** The result of the last poll. */
  result(): DrainResult
}

/** Running controllers respond within milliseconds. */
const NO_CONTROLLER_AFTER_MS = 5_000
const NO_CONTROLLER = 'no controller has started the drain: check that "flotilla controllers" is running'

function createDrainProgress(session: Session, name: string, isVerbose: boolean): DrainProgress {
  const { out } = session
  const begunMs = performance.now()
  const moved = new Map<string, string>()
  let here = new Set<string>()
  let isDone = false
  let message = NO_CONTROLLER
  let lastMessage = ''
  const print = async (text: string): Promise<void> => {
    if (isVerbose) await out.line(printable(text))
  }
  /** Suppresses repeats of the same message. */
  const printOnce = async (text: string): Promise<void> => {
    if (text !== lastMessage) await print(text)
    lastMessage = text
  }
  const reportMoved = async (unit: string): Promise<void> => {
    const found = await readUnitMachine(session, unit)
    moved.set(unit, found ?? '')
    const where = found === undefined ? ': it is gone' : found === '' ? ' and is not scheduled yet' : ` for ${found}`
    await print(`unit/${unit} left ${name}${where}`)
  }
  return {
    begin: async (requestDrain) => {
      here = await unitsOn(session, name)
      await requestDrain()
      await print(`machine/${name} cordoned, ${here.size} units on it`)
    },
    poll: async () => {
      // Read the machine first, so that its condition is no newer than the unit list.
      const machine = await readMachine(session, name)
      const before = here
      here = await unitsOn(session, name)
      for (const unit of [...before].filter((each) => !here.has(each)).toSorted()) await reportMoved(unit)
      const condition = currentDrainCondition(machine)
      if (condition) message = condition.message
      isDone = condition?.status === 'True'
      if (isDone) await print(`machine/${name} drained: ${message}`)
      else if (condition?.reason === 'Held') await printOnce(`waiting: ${message}`)
      else if (message === NO_CONTROLLER && performance.now() - begunMs > NO_CONTROLLER_AFTER_MS)
        await printOnce(NO_CONTROLLER)
      return isDone
    },
    result: () => ({
      machine: name,
      drained: isDone,
      message,
      moved: Object.fromEntries(moved),
      left: [...here].toSorted(),
    }),
  }
}

async function readMachine({ api, signal }: Session, name: string): Promise<Readonly<Machine>> {
  return (await readObject(api, MACHINES, name, { signal })) as unknown as Readonly<Machine>
}

/** The Drained condition, unless it is left over from an earlier drain. */
function currentDrainCondition({ metadata, status }: Readonly<Machine>): Condition | undefined {
  const condition = findCondition(status?.conditions, DRAINED)
  return condition?.observedGeneration === metadata.generation ? condition : undefined
}

/** Units scheduled to the machine or still running on it. */
async function unitsOn({ api, signal }: Session, machine: string): Promise<Set<string>> {
  const names = new Set<string>()
  for (const path of ['spec.machineName', 'status.machineName']) {
    const { items } = await listObjects(api, UNITS, { fieldSelector: fieldEquals(path, machine), signal })
    for (const { metadata } of items) names.add(metadata.name)
  }
  return names
}

/** Undefined if the unit was deleted. */
async function readUnitMachine({ api, signal }: Session, name: string): Promise<string | undefined> {
  try {
    const unit = (await readObject(api, UNITS, name, { signal })) as unknown as Readonly<Unit>
    return unit.spec.machineName ?? ''
  } catch (error) {
    if (isApiError(error, 404)) return undefined
    throw error
  }
}
