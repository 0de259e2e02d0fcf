/**
 * Measures the time from a Unit's 201 response until it is active in systemd. The end time is systemd's
 * ActiveEnterTimestamp, so status reporting is excluded. All machines share the host's clock.
 *
 * Intermediate stages are observed by a watch and include its delay. The baseline is the same units started directly
 * with systemctl on the same three machines.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { requirement } from '../support/requirements.ts'
import { until } from '../support/until.ts'
import { listUnits } from './flotilla/call.ts'
import { activeSince, agentPid, goneFrom, machineSeconds, removeByHand, startByHand } from './flotilla/machines.ts'
import { readCpuSeconds } from './flotilla/proc.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { SENT_AT, type Story, type UnitWatch, watchUnits } from './flotilla/unit-watch.ts'
import { createStamped, deleteRequest, PREFIX, SLEEPER, unitName } from './flotilla/units.ts'
import { atMost, type Benchmark, type Figure, type Goal } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { percentile } from './harness/statistics.ts'
import { runLoad } from './load/run.ts'

const MACHINES = ['m1', 'm2', 'm3']
/** Batch sizes and their rounds. The latency targets apply to 200. */
const CROWDS = [
  { count: 50, measured: 7, warmups: 1 },
  { count: 200, measured: 3, warmups: 0 },
  { count: 1_000, measured: 1, warmups: 0 },
]
const QUICK_CROWDS = [{ count: 50, measured: 1, warmups: 1 }]
const BARRED = 200
/** The batch size that is compared with `systemctl`, and the allowed slowdown. */
const BESIDE_BY_HAND = 50
const BY_HAND = atMost(1.5)
const CONNECTIONS = 32
const P50_MS = atMost(150)
const P99_MS = atMost(500)
const DESTROYED = 50
/** Lets creation finish before destruction is measured. */
const SETTLE_MS = 2_000
const DESTROY_MS = atMost(1_000)
/** Label for CPU time used inside the machines, excluding the agents. */
const MACHINES_SHARE = 'systemd and units'
const ALL_ACTIVE_TIMEOUT_MS = 60_000

export const unitLatency: Benchmark = {
  name: 'unit-latency',
  asks: `latency from a unit's 201 until it is active in systemd, for one and for ${CROWDS.map(({ count }) => count).join(', ')} at once on ${MACHINES.length} machines`,
  lacking: () => requirement('lab'),
  async run({ quick }) {
    await using flotilla = await startBenchFleet(['up', '--machines', String(MACHINES.length)])
    await using watch = await watchUnits(flotilla.api)
    const agents = await Promise.all(MACHINES.map((machine) => agentPid(flotilla.dataDir, machine)))
    const run: BenchContext = { flotilla, watch, agents, numbers: counter() }
    const one = await rounds(1, 1, (collect) => oneByOne(collect, run, quick ? 3 : 15))
    const many: Figure[] = []
    for (const { count, measured, warmups } of quick ? QUICK_CROWDS : CROWDS)
      many.push(...(await rounds(measured, warmups, (collect) => crowd(collect, run, count))))
    const destroyed = await rounds(quick ? 1 : 3, 0, (collect) => destroy(collect, run))
    return {
      figures: [...one, ...many, ...destroyed],
      references: [
        {
          what: 'fleet: 4.3 s for one unit, 4.4 s for 50; 70 s to destroy 50',
          source: 'fleet 1.0 on a cluster of its own',
        },
      ],
      notes: [
        'bound, claimed, reported: when a watch in another process saw it',
        'by hand: files in /run/systemd/system and one `systemctl start` a machine, at the same time on all three',
        'three systemds, three agents, the server and the clients share the CPUs of this host',
      ],
    }
  },
}

interface BenchContext {
  readonly flotilla: BenchFleet
  readonly watch: UnitWatch
  /** The agents' processes, in the order of MACHINES. */
  readonly agents: readonly number[]
  /** Names are used once. */
  readonly numbers: { next(count: number): number }
}

function counter(): BenchContext['numbers'] {
  let last = 0
  return {
    next(count) {
      last += count
      return last - count
    },
  }
}

async function oneByOne(collect: Collector, run: BenchContext, count: number): Promise<void> {
  const stories: Story[] = []
  for (let i = 0; i < count; i++) {
    const firstNumber = run.numbers.next(1)
    stories.push(...(await create(run, firstNumber, 1, 1)))
    await remove(run.flotilla, firstNumber, 1)
  }
  emit(collect, 'one unit', stories)
}

async function crowd(collect: Collector, run: BenchContext, count: number): Promise<void> {
  const oursMs = await manyAtOnce(collect, run, count)
  const byHandMs = await byHand(collect, run, count)
  const what = `${count} units: asked → all active`
  collect.add('flotilla ÷ systemctl', what, '×', oursMs / byHandMs, count === BESIDE_BY_HAND ? BY_HAND : undefined)
}

/** Returns the time from sending the first create until all units are active. */
async function manyAtOnce(collect: Collector, run: BenchContext, count: number): Promise<number> {
  const firstNumber = run.numbers.next(count)
  const before = await processorTimes(run)
  const stories = await create(run, firstNumber, count, CONNECTIONS)
  const after = await processorTimes(run)
  emit(collect, `${count} units`, stories, count === BARRED)
  for (const [who, seconds] of Object.entries(after))
    collect.add(who, `${count} units: CPU time`, 's', seconds - (before[who] ?? Number.NaN))
  await remove(run.flotilla, firstNumber, count)
  const sentMs = Math.min(...stories.map((story) => story.sentMs ?? Number.NaN))
  return Math.max(...stories.map(({ activeMs }) => activeMs)) - sentMs
}

/** Measures the time from the first DELETE response until all units have stopped, and until their files are removed. */
async function destroy(collect: Collector, run: BenchContext): Promise<void> {
  const { flotilla, agents } = run
  const firstNumber = run.numbers.next(DESTROYED)
  await create(run, firstNumber, DESTROYED, CONNECTIONS)
  await delay(SETTLE_MS)
  const gone = Promise.all(agents.map((pid) => goneFrom(pid, PREFIX)))
  const startMs = await remove(flotilla, firstNumber, DESTROYED)
  const report = (what: string, ends: readonly number[], bar?: Goal) =>
    collect.add('flotilla', `${DESTROYED} units destroyed: ${what}`, 'ms', Math.max(...ends) - startMs, bar)
  const machines = await gone
  report(
    'none runs',
    machines.map(({ stoppedMs }) => stoppedMs),
    DESTROY_MS,
  )
  report(
    'no file is left',
    machines.map(({ goneMs }) => goneMs),
  )
}

/** Creates units, waits until all are active and reads their activation times from systemd. */
async function create(run: BenchContext, firstNumber: number, count: number, connections: number): Promise<Story[]> {
  const { flotilla, watch } = run
  const { api } = flotilla
  const request = createStamped(api, SENT_AT)
  const load = { do: 'burst', target: api, request, connections, firstNumber, requests: count } as const
  const { answeredAtMs, refused } = await runLoad(load)
  if (Object.keys(refused).length > 0) throw new Error(`creates refused: ${JSON.stringify(refused)}`)
  const names = answeredAtMs.map((_, index) => unitName(firstNumber + index))
  const followed = () => names.every((name) => watch.seen(name).reportedMs !== undefined)
  await until(followed, { timeoutMs: ALL_ACTIVE_TIMEOUT_MS, what: `${count} units reported active` })
  const active = await systemdTimes(run, (machine) => names.filter((name) => watch.seen(name).machine === machine))
  return names.map((name, index) => ({
    ...watch.seen(name),
    createdMs: answeredAtMs[index] ?? Number.NaN,
    activeMs: active.get(name) ?? Number.NaN,
  }))
}

async function systemdTimes(
  { agents }: Pick<BenchContext, 'agents'>,
  unitsOf: (machine: string) => readonly string[],
): Promise<Map<string, number>> {
  const requests = MACHINES.map((machine, index) => activeSince(agents[index] ?? 0, unitsOf(machine)))
  return new Map((await Promise.all(requests)).flatMap((times) => [...times]))
}

/** Returns the time until all units are active. */
async function byHand(collect: Collector, run: BenchContext, count: number): Promise<number> {
  const { agents } = run
  const before = await processorTimes(run)
  const shares = MACHINES.map((_, machine) =>
    Array.from({ length: count }, (_unused, unit) => `by-hand-${unit}.service`).filter(
      (_name, unit) => unit % MACHINES.length === machine,
    ),
  )
  const share = (index: number) => shares[index] ?? []
  const requests = await Promise.all(agents.map((pid, index) => startByHand(pid, share(index), SLEEPER)))
  const took: number[] = []
  for (const [index, pid] of agents.entries()) {
    const all = async () => {
      const times = await activeSince(pid, share(index))
      return times.size === share(index).length && times
    }
    const times = await until(all, { timeoutMs: ALL_ACTIVE_TIMEOUT_MS, what: 'units started by hand' })
    for (const activeMs of times.values()) took.push(activeMs - (requests[index] ?? Number.NaN))
  }
  for (const percent of [50, 99])
    collect.add('systemctl', `${count} units: asked → active in systemd, p${percent}`, 'ms', percentile(took, percent))
  const after = await processorTimes(run)
  const spent = (after[MACHINES_SHARE] ?? Number.NaN) - (before[MACHINES_SHARE] ?? Number.NaN)
  if (!Number.isNaN(spent)) collect.add('systemctl', `${count} units: CPU time, systemd and units`, 's', spent)
  await Promise.all(agents.map((pid, index) => removeByHand(pid, share(index))))
  return Math.max(...took)
}

/** When the first of them was answered: wall clock, ms. */
async function remove({ api }: BenchFleet, firstNumber: number, count: number): Promise<number> {
  const request = deleteRequest(api)
  const { answeredAtMs } = await runLoad({
    do: 'burst',
    target: api,
    request,
    connections: Math.min(count, 8),
    firstNumber,
    requests: count,
  })
  const gone = async () => (await listUnits(api)).items.length === 0
  await until(gone, { timeoutMs: ALL_ACTIVE_TIMEOUT_MS, what: 'the units gone' })
  return Math.min(...answeredAtMs)
}

/** CPU time used so far by each component. Machines are included only with cgroup accounting. */
async function processorTimes({ flotilla, agents }: BenchContext): Promise<Record<string, number>> {
  const sum = (all: readonly number[]) => all.reduce((total, one) => total + one, 0)
  const ofAgents = sum(await Promise.all(agents.map(readCpuSeconds)))
  const ofMachines = await Promise.all(MACHINES.map((name) => machineSeconds(flotilla.dataDir, name)))
  const known = ofMachines.filter((seconds) => seconds !== undefined)
  return {
    'server + controllers': await readCpuSeconds(flotilla.pid),
    agents: ofAgents,
    ...(known.length === MACHINES.length && { [MACHINES_SHARE]: sum(known) - ofAgents }),
  }
}

function emit(collect: Collector, what: string, stories: readonly Story[], isBarred = true): void {
  const since = (end: (story: Story) => number | undefined) =>
    stories.map((story) => (end(story) ?? Number.NaN) - story.createdMs)
  const active = since(({ activeMs }) => activeMs)
  collect.add(
    'flotilla',
    `${what}: 201 → active in systemd, p50`,
    'ms',
    percentile(active, 50),
    isBarred ? P50_MS : undefined,
  )
  collect.add(
    'flotilla',
    `${what}: 201 → active in systemd, p99`,
    'ms',
    percentile(active, 99),
    isBarred ? P99_MS : undefined,
  )
  collect.add('flotilla', `${what}: 201 → active in systemd, max`, 'ms', percentile(active, 100))
  const stages: Readonly<Record<string, (story: Story) => number | undefined>> = {
    bound: ({ boundMs }) => boundMs,
    claimed: ({ claimedMs }) => claimedMs,
    reported: ({ reportedMs }) => reportedMs,
  }
  for (const [stage, end] of Object.entries(stages))
    for (const percent of [50, 99])
      collect.add('flotilla', `${what}: 201 → ${stage}, p${percent}`, 'ms', percentile(since(end), percent))
}
