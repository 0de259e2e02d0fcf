/** Measures the cost of an idle fleet, including systemd on the machines. */
import { setTimeout as delay } from 'node:timers/promises'
import { requirement } from '../support/requirements.ts'
import { until } from '../support/until.ts'
import { call } from './flotilla/call.ts'
import { machineSeconds } from './flotilla/machines.ts'
import { readCpuSeconds } from './flotilla/proc.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { createOneshot, createSleeper, UNITS } from './flotilla/units.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { runLoad } from './load/run.ts'

const MACHINES = ['m1', 'm2', 'm3']
const UNITS_EACH = 100
const TIMEOUT_MS = 180_000
const WHAT = 'CPU time per second'
const ALL = atMost(0.05)

export const rest: Benchmark = {
  name: 'rest',
  asks: `cost of an idle fleet with ${UNITS_EACH} running and ${UNITS_EACH} finished units on ${MACHINES.length} machines`,
  lacking: () => requirement('lab'),
  async run({ quick }) {
    await using flotilla = await startBenchFleet(['up', '--machines', String(MACHINES.length)])
    await fill(flotilla)
    const measuredMs = quick ? 3_000 : 10_000
    const figures = await rounds(quick ? 1 : 3, 1, (collect) => round(collect, flotilla, measuredMs))
    return { figures, notes: ['machines: their agents and systemds, and the units themselves, which sleep'] }
  },
}

async function fill({ api }: BenchFleet): Promise<void> {
  const load = { do: 'burst', target: api, connections: 8, requests: UNITS_EACH } as const
  await runLoad({ ...load, request: createSleeper(api), firstNumber: 0 })
  await runLoad({ ...load, request: createOneshot(api), firstNumber: UNITS_EACH })
  const areReported = async () => {
    const { items } = (await call(api, 'GET', UNITS)) as { items: { status?: { systemd?: object } }[] }
    return items.every(({ status }) => status?.systemd !== undefined)
  }
  await until(areReported, { what: 'all units reported', timeoutMs: TIMEOUT_MS })
}

async function round(collect: Collector, flotilla: BenchFleet, measuredMs: number): Promise<void> {
  const before = await spent(flotilla)
  await delay(measuredMs)
  const after = await spent(flotilla)
  const share = (part: keyof Spent) => (after[part] - before[part]) / (measuredMs / 1_000)
  collect.add('server and controllers', WHAT, 's', share('control'))
  collect.add('machines', WHAT, 's', share('machines'))
  collect.add('all together', WHAT, 's', share('control') + share('machines'), ALL)
}

interface Spent {
  readonly control: number
  readonly machines: number
}

async function spent({ pid, dataDir }: BenchFleet): Promise<Spent> {
  const each = await Promise.all(MACHINES.map((machine) => machineSeconds(dataDir, machine)))
  const machines = each.reduce<number>((sum, seconds) => sum + (seconds ?? Number.NaN), 0)
  return { control: await readCpuSeconds(pid), machines }
}
