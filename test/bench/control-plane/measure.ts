/** Runs the phases on one control plane and measures them. Progress goes to stderr, because a run takes minutes. */
import { type SimulatedNodes, simulateNodes } from '../../support/fakes/simulated-nodes.ts'
import { callText } from '../flotilla/call.ts'
import { peakOf, readCpuSeconds, residentMB } from '../flotilla/proc.ts'
import type { Figure } from '../harness/figure.ts'
import { collector } from '../harness/rounds.ts'
import { PHASES, preparePhases, REPLICAS } from './phases.ts'
import {
  numbered,
  type Plane,
  type PlaneName,
  startPlane,
  titleOf,
  totalCpuSeconds,
  totalResidentMB,
} from './planes.ts'

const PODS_PER_NODE = 50
const LISTED_WRITES = 18

export interface Measurement {
  readonly date: string
  readonly seconds: number
  readonly cpuSeconds: number
  readonly peakMB: number
  /** Describes the most frequent writes. */
  readonly writes: string
  readonly figures: readonly Figure[]
}

export const nodeCount = (deployments: number) => Math.ceil((deployments * REPLICAS) / PODS_PER_NODE)

export async function measure(name: PlaneName, count: number): Promise<Measurement> {
  await using plane = await startPlane(name)
  try {
    const names = numbered('node', nodeCount(count))
    await using nodes = await simulateNodes(plane.client, { names, kind: plane.nodeKind })
    await warmUp(plane, nodes)
    return await measurePhases(plane, nodes, titleOf(name), count)
  } finally {
    for (const line of plane.warnings()) console.error(line)
  }
}

/** Runs all phases with one Deployment, so that the startup of no controller is measured. */
async function warmUp({ client }: Plane, nodes: SimulatedNodes): Promise<void> {
  await using phases = await preparePhases(client, nodes, ['warm-up'])
  for (const phase of PHASES) await phases[phase](() => {})
}

async function measurePhases(plane: Plane, nodes: SimulatedNodes, who: string, count: number): Promise<Measurement> {
  const collect = collector()
  await using phases = await preparePhases(plane.client, nodes, numbered('app', count))
  const writesBefore = await countWrites(plane)
  const cpuBefore = new Map<number, number>()
  for (const pid of [...plane.pids.values(), process.pid]) cpuBefore.set(pid, await readCpuSeconds(pid))
  const cpuOf = async (pid: number) => (await readCpuSeconds(pid)) - (cpuBefore.get(pid) ?? 0)
  // A part that has exited fails the phase instead.
  const memory = peakOf(() => totalResidentMB(plane).catch(() => 0))
  await using _sampling = { [Symbol.asyncDispose]: async () => void (await memory.stop()) }
  let [seconds, cpuSeconds] = [0, 0]
  for (const phase of PHASES) {
    const [startMs, begunCpu] = [performance.now(), await totalCpuSeconds(plane)]
    const report = async (progress: string) => {
      const [took, used] = [(performance.now() - startMs) / 1_000, (await totalCpuSeconds(plane)) - begunCpu]
      const cost = `${took.toFixed(1)} s, ${used.toFixed(1)} s of CPU, ${(await totalResidentMB(plane)).toFixed(0)} MB`
      console.error(`… ${who}: ${phase}: ${progress} after ${cost}`)
      return { took, used }
    }
    await phases[phase](report)
    const { took, used } = await report('done')
    collect.add(who, `${phase}: elapsed`, 's', took)
    collect.add(who, `${phase}: CPU time`, 's', used)
    seconds += took
    cpuSeconds += used
  }
  const peakMB = await memory.stop()
  collect.add(who, 'total: elapsed', 's', seconds)
  collect.add(who, 'total: CPU time', 's', cpuSeconds)
  collect.add(who, 'total: peak memory', 'MB', peakMB)
  for (const [part, pid] of plane.pids) {
    collect.add(who, `${part}: CPU time`, 's', await cpuOf(pid))
    collect.add(who, `${part}: memory at the end`, 'MB', await residentMB(pid))
  }
  collect.add(who, 'benchmark and nodes (not in the total): CPU time', 's', await cpuOf(process.pid))
  const writes = describeWrites(writesBefore, await countWrites(plane), count)
  return { date: new Date().toISOString(), seconds, cpuSeconds, peakMB, writes, figures: collect.figures() }
}

type Writes = ReadonlyMap<string, number>

/** Counts the write requests since the server started, from its own metrics. */
async function countWrites({ target }: Plane): Promise<Writes> {
  const counts = new Map<string, number>()
  for (const line of (await callText(target, 'GET', '/metrics')).split('\n')) {
    if (!line.startsWith('apiserver_request_total{')) continue
    const label = (name: string) => new RegExp(`[{,]${name}="([^"]*)"`).exec(line)?.[1] ?? ''
    const verb = label('verb').toUpperCase()
    if (['GET', 'LIST', 'WATCH'].includes(verb)) continue
    const path = [label('resource'), label('subresource')].filter(Boolean).join('/')
    const key = `${verb} ${path}${label('code').startsWith('2') ? '' : ' (failed)'}`
    counts.set(key, (counts.get(key) ?? 0) + Number(line.slice(line.lastIndexOf(' '))))
  }
  return counts
}

function describeWrites(before: Writes, after: Writes, deployments: number): string {
  const sorted = [...after]
    .map(([key, count]) => ({ key, each: (count - (before.get(key) ?? 0)) / deployments }))
    .filter(({ each }) => each > 0)
    .toSorted((one, other) => other.each - one.each)
  const listed = sorted.slice(0, LISTED_WRITES).map(({ key, each }) => `${each.toFixed(1)} ${key}`)
  return `${sorted.reduce((sum, { each }) => sum + each, 0).toFixed(1)} per Deployment, including ${listed.join(', ')}`
}
