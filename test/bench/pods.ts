/**
 * Measures the time from creating a Pod until a watch in another process sees it Ready. The baseline is the same
 * container started with the API calls of `docker run -d`; the difference is Flotilla's overhead.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Engine } from '../../node-agent/pods/engine.ts'
import { requirement } from '../support/requirements.ts'
import { agentPid, machineSeconds } from './flotilla/machines.ts'
import { type BenchPods, benchPods, dockerOf, runByHand } from './flotilla/pods.ts'
import { readCpuSeconds, residentMB } from './flotilla/proc.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { median, percentile } from './harness/statistics.ts'

const MACHINES = ['m1', 'm2', 'm3']
const OUR_PART_P99_MS = atMost(250)
const BESIDE_DOCKER_RUN = atMost(1.25)
const AGENT_MB = atMost(110)
/** Long enough for startup memory to be released. */
const SETTLE_MS = 10_000

interface Size {
  /** Number of single-pod runs. */
  readonly turns: number
  /** Pods at once. */
  readonly crowd: number
  readonly crowds: number
  /** Idle pods per machine. */
  readonly resting: number
  readonly restMs: number
}
const WHOLE: Size = { turns: 21, crowd: 50, crowds: 1, resting: 20, restMs: 10_000 }
const SHORT: Size = { turns: 3, crowd: 6, crowds: 1, resting: 2, restMs: 2_000 }

export const pods: Benchmark = {
  name: 'pods',
  asks: `pod startup latency, for one and for ${WHOLE.crowd} at once on ${MACHINES.length} machines, and the agent's cost per pod`,
  lacking: () => requirement('lab') ?? requirement('docker') ?? requirement('nftables'),
  async run({ quick }) {
    const size = quick ? SHORT : WHOLE
    await using flotilla = await startBenchFleet(['up', '--machines', String(MACHINES.length)])
    const agents = await Promise.all(MACHINES.map((machine) => agentPid(flotilla.dataDir, machine)))
    const engines = await Promise.all(agents.map(dockerOf))
    await using ours = await benchPods(flotilla)
    const run: BenchContext = { flotilla, agents, engines, ours, size }
    // The first pods on a machine also create its network.
    await ours.run(2 * MACHINES.length)
    await ours.clear(engines)
    const one = await rounds(1, 0, (collect) => inTurns(collect, run))
    const many = await rounds(size.crowds, 0, (collect) => crowd(collect, run))
    const rest = await rounds(1, 0, (collect) => atRest(collect, run))
    return {
      figures: [...one, ...many, ...rest],
      notes: [
        'docker run: its two calls (create, start) over the same socket, on its default bridge',
        'many by hand: a loop of these on each machine, all three at the same time',
        'a pod is two containers: one holds its network',
      ],
    }
  },
}

interface BenchContext {
  readonly flotilla: BenchFleet
  /** The agents' processes and the machines' Dockers, in the order of MACHINES. */
  readonly agents: readonly number[]
  readonly engines: readonly Engine[]
  readonly ours: BenchPods
  readonly size: Size
}

async function inTurns(collect: Collector, { ours, engines, size }: BenchContext): Promise<void> {
  const took = { pod: [] as number[], docker: [] as number[] }
  for (let turn = 0; turn < size.turns; turn++) {
    const [pod] = await ours.run(1)
    took.pod.push(pod?.tookMs ?? Number.NaN)
    await ours.clear(engines)
    const same = engines.filter((_, index) => MACHINES[index] === pod?.machine)
    const hand = await byHand(same, 1)
    took.docker.push(hand.tookMs)
    await hand.remove()
  }
  const over = took.pod.map((podMs, turn) => podMs - (took.docker[turn] ?? Number.NaN))
  const report = (who: string, what: string, sample: readonly number[], bar = false) => {
    collect.add(who, `one pod: ${what}, p50`, 'ms', percentile(sample, 50))
    collect.add(who, `one pod: ${what}, p99`, 'ms', percentile(sample, 99), bar ? OUR_PART_P99_MS : undefined)
  }
  const ratio = median(took.pod) / median(took.docker)
  collect.add('flotilla ÷ docker run', 'one pod: until it is up, p50', '×', ratio, BESIDE_DOCKER_RUN)
  report('our part', 'longer than docker run in the same turn', over, true)
  report('flotilla', 'create → Ready', took.pod)
  report('docker run', 'asked → started', took.docker)
}

interface ByHand {
  /** Until the last container had started. */
  readonly tookMs: number
  remove(): Promise<unknown>
}

async function byHand(engines: readonly Engine[], count: number): Promise<ByHand> {
  const startMs = performance.now()
  const share = (index: number) => Math.floor((count + index) / engines.length)
  const ids = await Promise.all(engines.map((engine, index) => runByHand(engine, share(index))))
  const tookMs = performance.now() - startMs
  const removeFrom = (engine: Engine, index: number) => Promise.all((ids[index] ?? []).map((id) => engine.remove(id)))
  return { tookMs, remove: () => Promise.all(engines.map(removeFrom)) }
}

async function crowd(collect: Collector, run: BenchContext): Promise<void> {
  const { ours, engines, size } = run
  const spent = async <T>(work: () => Promise<T>) => {
    const before = await processorTimes(run)
    const result = await work()
    const after = await processorTimes(run)
    return { result, of: (who: keyof typeof after) => after[who] - before[who] }
  }
  const pods = await spent(() => ours.run(size.crowd))
  await ours.clear(engines)
  const hand = await spent(() => byHand(engines, size.crowd))
  await hand.result.remove()
  const readyMs = pods.result.map((pod) => pod.tookMs)
  const allMs = Math.max(...readyMs)
  const { tookMs } = hand.result
  collect.add('flotilla ÷ docker run', `${size.crowd} pods: until the last is up`, '×', allMs / tookMs)
  collect.add('flotilla', `${size.crowd} pods: until half are Ready`, 'ms', median(readyMs))
  collect.add('flotilla', `${size.crowd} pods: until the last is Ready`, 'ms', allMs)
  collect.add('docker run', `${size.crowd} pods: until the last has started`, 'ms', tookMs)
  for (const who of ['server + controllers', 'agents', 'Docker and pods'] as const)
    collect.add(who, `${size.crowd} pods: CPU time`, 's', pods.of(who))
  collect.add('docker run', `${size.crowd} pods: CPU time`, 's', hand.of('Docker and pods'))
}

/** Idle pods should cost the agent only memory. */
async function atRest(collect: Collector, { ours, engines, agents, size }: BenchContext): Promise<void> {
  await ours.run(size.resting * MACHINES.length)
  await delay(SETTLE_MS)
  const before = await Promise.all(agents.map(readCpuSeconds))
  await delay(size.restMs)
  const after = await Promise.all(agents.map(readCpuSeconds))
  for (const [index, pid] of agents.entries()) {
    const spent = (after[index] ?? Number.NaN) - (before[index] ?? Number.NaN)
    collect.add('agent', `${size.resting} pods at rest: CPU time per second`, 's', spent / (size.restMs / 1_000))
    collect.add('agent', `${size.resting} pods at rest: RSS`, 'MB', await residentMB(pid), AGENT_MB)
  }
  await ours.clear(engines)
}

async function processorTimes({ flotilla: { pid, dataDir }, agents }: BenchContext) {
  const sum = (all: readonly (number | undefined)[]) =>
    all.reduce<number>((total, one) => total + (one ?? Number.NaN), 0)
  const ofAgents = sum(await Promise.all(agents.map(readCpuSeconds)))
  const ofMachines = sum(await Promise.all(MACHINES.map((name) => machineSeconds(dataDir, name))))
  return {
    'server + controllers': await readCpuSeconds(pid),
    agents: ofAgents,
    'Docker and pods': ofMachines - ofAgents,
  }
}
