/**
 * Creates, rolls and deletes Deployments with Services on simulated nodes, with Flotilla's control plane and with that of
 * Kubernetes.
 *
 * FLOTILLA_BENCH_DEPLOYMENTS sets their number (default 1,000). FLOTILLA_BENCH_PLANES selects from
 * `embedded,etcd,kubernetes`.
 */
import { type SimulatedNodes, simulateNodes } from '../support/fakes/simulated-nodes.ts'
import { PHASES, preparePhases, REPLICAS } from './control-plane/phases.ts'
import {
  numbered,
  PLANES,
  type Plane,
  type PlaneName,
  startPlane,
  totalCpuSeconds,
  totalResidentMB,
} from './control-plane/planes.ts'
import { callText } from './flotilla/call.ts'
import { peakOf, readCpuSeconds, residentMB } from './flotilla/proc.ts'
import { atLeast, atMost, type Benchmark, type Settings } from './harness/figure.ts'
import { type Collector, collector } from './harness/rounds.ts'
import { withoutKubeApiserver } from './peers/kube-apiserver.ts'

const PODS_PER_NODE = 50
const LISTED_WRITES = 14

interface Totals {
  readonly seconds: number
  readonly cpuSeconds: number
  readonly peakMB: number
  /** Describes the most frequent writes. */
  readonly writes: string
}

const titleOf = (name: PlaneName) => (name === 'kubernetes' ? name : `flotilla, ${name}`)

export const controlPlane: Benchmark = {
  name: 'control-plane',
  asks: `time, CPU and memory to create, roll and delete Deployments of ${REPLICAS} pods with Services`,
  async run(settings) {
    const count = Number(process.env.FLOTILLA_BENCH_DEPLOYMENTS ?? (settings.quick ? 10 : 1_000))
    if (!Number.isInteger(count) || count < 1) throw new Error('FLOTILLA_BENCH_DEPLOYMENTS must be a positive integer')
    const collect = collector()
    const totals = new Map<PlaneName, Totals>()
    for (const name of selectedPlanes()) totals.set(name, await measure(name, count, collect, settings))
    const peer = totals.get('kubernetes')
    for (const [name, ours] of totals) if (peer && ours !== peer) compare(collect, titleOf(name), ours, peer)
    return {
      figures: collect.figures(),
      notes: [
        `${count} Deployments on ${nodeCount(count)} simulated nodes, which run in the benchmark's process and use JSON`,
        'CPU time and memory: of all parts, including etcd. Only Flotilla writes an audit log and elects a leader',
        ...[...totals].map(([name, { writes }]) => `writes of ${titleOf(name)}: ${writes}`),
        ...withoutKubeApiserver(),
      ],
    }
  },
}

const nodeCount = (deployments: number) => Math.ceil((deployments * REPLICAS) / PODS_PER_NODE)

function selectedPlanes(): PlaneName[] {
  const available = PLANES.filter((name) => name !== 'kubernetes' || process.env.KUBE_APISERVER)
  return (process.env.FLOTILLA_BENCH_PLANES?.split(',') ?? available).map((text) => {
    const name = PLANES.find((each) => each === text)
    if (name === undefined) throw new Error(`FLOTILLA_BENCH_PLANES: "${text}" is not one of ${PLANES.join(', ')}`)
    return name
  })
}

async function measure(name: PlaneName, count: number, collect: Collector, { say }: Settings): Promise<Totals> {
  const who = titleOf(name)
  await using plane = await startPlane(name)
  await using nodes = await simulateNodes(plane.client, {
    names: numbered('node', nodeCount(count)),
    kind: plane.nodeKind,
  })
  await warmUp(plane, nodes)
  await using phases = await preparePhases(plane.client, nodes, numbered('app', count))
  const cpuBefore = new Map<number, number>()
  for (const pid of plane.pids.values()) cpuBefore.set(pid, await readCpuSeconds(pid))
  const memory = peakOf(() => totalResidentMB(plane))
  await using _sampling = { [Symbol.asyncDispose]: async () => void (await memory.stop()) }
  let [seconds, cpuSeconds] = [0, 0]
  for (const phase of PHASES) {
    say(`${who}: ${phase}`)
    const [begunMs, begunCpu] = [performance.now(), await totalCpuSeconds(plane)]
    await phases[phase]()
    const [took, used] = [(performance.now() - begunMs) / 1_000, (await totalCpuSeconds(plane)) - begunCpu]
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
    collect.add(who, `${part}: CPU time`, 's', (await readCpuSeconds(pid)) - (cpuBefore.get(pid) ?? 0))
    collect.add(who, `${part}: memory at the end`, 'MB', await residentMB(pid))
  }
  return { seconds, cpuSeconds, peakMB, writes: await describeWrites(plane) }
}

/** Runs all phases with one Deployment, so that the startup of no controller is measured. */
async function warmUp({ client }: Plane, nodes: SimulatedNodes): Promise<void> {
  await using phases = await preparePhases(client, nodes, ['warm-up'])
  for (const phase of PHASES) await phases[phase]()
}

function compare(collect: Collector, title: string, ours: Totals, peer: Totals): void {
  const who = `${title} ÷ kubernetes`
  collect.add(who, 'speed', '×', peer.seconds / ours.seconds, atLeast(3))
  collect.add(who, 'CPU time', '×', ours.cpuSeconds / peer.cpuSeconds, atMost(1 / 3))
  collect.add(who, 'peak memory', '×', ours.peakMB / peer.peakMB, atMost(1 / 3))
}

/** Counts the write requests since the server started, from its own metrics. */
async function describeWrites({ target }: Plane): Promise<string> {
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
  const sorted = [...counts].toSorted(([, one], [, other]) => other - one)
  const listed = sorted.slice(0, LISTED_WRITES).map(([key, count]) => `${count} ${key}`)
  return `${sorted.reduce((sum, [, count]) => sum + count, 0)}, including ${listed.join(', ')}`
}
