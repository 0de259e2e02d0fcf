/** Measures the queries of a week of history, and the memory that it adds to a server and an agent. */
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { USAGE_PATH, type UsageReport } from '../../lib/domain/usage/api.ts'
import { HOUR_MS, MINUTE_MS, RETENTION_HOURS, type UsageSubject } from '../../lib/domain/usage/points.ts'
import { startJoinedAgent } from '../support/processes/joined-agent.ts'
import type { RunningProcess } from '../support/processes/process.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'
import { bundle } from './flotilla/bundle.ts'
import { call } from './flotilla/call.ts'
import { readCpuSeconds, residentMB } from './flotilla/proc.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { type FleetSize, NAMESPACES, storeFleet } from './flotilla/stored-fleet.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, collector } from './harness/rounds.ts'
import { storeWeek } from './week/fleet.ts'
import { listQueries, type Query } from './week/queries.ts'
import { generateUsageWeek, REPLICAS } from './week/usage.ts'

const WHOLE: FleetSize = { machines: 30, units: 0, deployments: 1_000, services: 100, failing: 3 }
const SHORT: FleetSize = { ...WHOLE, machines: 3, deployments: 100, services: 10 }
const PERIODS = { '12 hours': 12, '7 days': RETENTION_HOURS }
const TARGET = atMost(300)
const GROWTH_MB = atMost(15)
const AGENT = 'joined'
/** Includes the timeline recorder's first pass. */
const IDLE_MS = 20_000

interface Run {
  readonly collect: Collector
  readonly rounds: number
  readonly idleMs: number
}

type Pair<T> = readonly [withHistory: T, without: T]

export const week: Benchmark = {
  name: 'week',
  asks: `charts, timeline and memory with a week of history of ${WHOLE.machines} machines and ${WHOLE.deployments} workloads`,
  async run({ quick, report }) {
    const size = quick ? SHORT : WHOLE
    const run: Run = { collect: collector(), rounds: quick ? 1 : 3, idleMs: quick ? 0 : IDLE_MS }
    const [dataDir, baselineDir] = [tempDir(), tempDir()]
    report('generating the week')
    // The periods exclude the deployments that the server records for the stored fleet.
    const endMs = Date.now() - MINUTE_MS
    await storeFleet(dataDir, size)
    await cp(dataDir, baselineDir, { recursive: true })
    const subjects = await storeWeek(dataDir, size)
    const queries = Object.entries(PERIODS).flatMap(([period, hours]) =>
      listQueries(size, hours, endMs).map((query) => ({ ...query, name: `${query.name}, ${period}` })),
    )
    report('measuring the first requests')
    for (const query of quick ? queries.slice(0, 1) : queries) {
      await using server = await startBenchFleet(['server'], dataDir)
      run.collect.add('first after a start', query.name, 'ms', await timeQuery(server, query), TARGET)
    }
    report('measuring the server')
    await measureServer(run, [dataDir, baselineDir], queries)
    report('measuring the agent')
    const share = subjects.filter((_, index) => index % size.machines < REPLICAS)
    await measureAgent(run, share)
    const notes = [
      `each workload has usage on ${REPLICAS} machines, and a deployment and a problem a day; each of ${NAMESPACES} namespaces has an Ingress and a volume`,
      'the fleet is stored without agents, so its server collects nothing; the files are in the page cache',
      'growth is relative to a second process without history, which receives the same requests',
      `the agent has the history of ${share.length} objects, and runs no workloads`,
    ]
    return { figures: run.collect.figures().toSorted((a, b) => a.what.localeCompare(b.what)), notes }
  },
}

/** Returns the milliseconds until the responses are parsed. */
async function timeQuery({ api }: BenchFleet, { paths, check }: Query): Promise<number> {
  const responses: unknown[] = []
  const startMs = performance.now()
  for (const path of paths) responses.push(await call(api, 'GET', path))
  const elapsedMs = performance.now() - startMs
  for (const response of responses) check(response)
  return elapsedMs
}

async function measureServer(run: Run, [dataDir, baselineDir]: Pair<string>, queries: readonly Query[]): Promise<void> {
  const { collect, rounds, idleMs } = run
  await using server = await startBenchFleet(['server'], dataDir)
  await using baseline = await startBenchFleet(['server'], baselineDir)
  const compare = (when: string) => compareMemory(collect, `server, ${when}`, [server.pid, baseline.pid])
  const repeat = async (query: Query): Promise<void> => {
    for (let round = 0; round < rounds; round++) {
      const cpuBefore = await readCpuSeconds(server.pid)
      collect.add('later', query.name, 'ms', await timeQuery(server, query), TARGET)
      collect.add("server's CPU time", query.name, 'ms', 1_000 * ((await readCpuSeconds(server.pid)) - cpuBefore))
      for (const path of query.paths) await call(baseline.api, 'GET', path)
    }
  }
  const isTop = ({ name }: Query): boolean => name.startsWith('top')
  await delay(idleMs)
  await compare('idle')
  for (const query of queries.filter((each) => !isTop(each))) await repeat(query)
  await compare('right after the charts and timelines')
  for (const query of queries.filter(isTop)) await repeat(query)
  await compare('right after top')
  await delay(idleMs)
  await compare('idle again')
}

/** An agent's largest query is that of a new server, which copies the whole week. */
async function measureAgent({ collect, idleMs }: Run, subjects: readonly UsageSubject[]): Promise<void> {
  const dataDir = tempDir()
  await generateUsageWeek(join(dataDir, 'agent', 'usage'), [AGENT], subjects)
  await using server = await startBenchFleet(['server'])
  await using baseline = await startAgent(server, 'baseline', tempDir())
  await using agent = await startAgent(server, AGENT, dataDir)
  await until(() => hasOldestHour(server), { what: "the server has copied the agent's week", timeoutMs: 120_000 })
  await compareMemory(collect, 'agent, right after a server copied its week', [agent.pid, baseline.pid])
  await delay(idleMs)
  await compareMemory(collect, 'agent, idle', [agent.pid, baseline.pid])
}

function startAgent(fleet: BenchFleet, name: string, dataDir: string): Promise<RunningProcess> {
  const kubeconfig = join(fleet.dataDir, 'kubeconfig')
  const server = `${fleet.api.host}:${fleet.api.port}`
  return startJoinedAgent(name, { kubeconfig, server, dataDir, listen: '127.0.0.1:0', bundle: bundle() })
}

async function hasOldestHour({ api }: BenchFleet): Promise<boolean> {
  const hoursAgo = (hours: number): string => new Date(Date.now() - hours * HOUR_MS).toISOString()
  const period = `since=${hoursAgo(RETENTION_HOURS)}&until=${hoursAgo(RETENTION_HOURS - 1)}`
  const { subjects } = (await call(api, 'GET', `${USAGE_PATH}?kind=Machine&name=${AGENT}&${period}`)) as UsageReport
  return subjects.length > 0
}

async function compareMemory(collect: Collector, what: string, [pid, baselinePid]: Pair<number>): Promise<void> {
  const baselineMB = await residentMB(baselinePid)
  collect.add('without history', `RSS, ${what}`, 'MB', baselineMB)
  collect.add('growth', `RSS, ${what}`, 'MB', (await residentMB(pid)) - baselineMB, GROWTH_MB)
}
