/** Compares the etcd v2 API with etcd on the same disk: durable writes and reads of single keys. */
import { startBenchFleet } from './flotilla/running.ts'
import { hostOf } from './flotilla/units.ts'
import { atLeast, type Benchmark, type Settings } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { burst, type Contender, takeTurns } from './load/compare.ts'
import type { Target } from './load/connection.ts'
import { runLoad } from './load/run.ts'
import { requestText } from './load/template.ts'
import { getV2, putV2, startPeerEtcd } from './peers/etcd.ts'

const CONNECTIONS = [1, 64, 256]
const VALUE_BYTES = 256
const KEYS = 1_000
/** Numbers of watchers on one key, from one client process. */
const WAITERS = [1, 10_000]
/** Targets relative to etcd, by number of connections. */
const BARS: Readonly<Record<'put' | 'get', (connections: number) => number>> = {
  put: (connections) => (connections === 1 ? 1 : 1.5),
  get: () => 1.5,
}

export const etcdV2: Benchmark = {
  name: 'etcd-v2',
  asks: `throughput of durable puts and of gets of ${VALUE_BYTES}-byte values through /v2/keys`,
  async run(settings) {
    return {
      figures: await rounds(settings.quick ? 1 : 3, 0, (collect) => round(collect, settings)),
      notes: ['both without TLS, both with fsync before the answer; the clients run on the same CPUs'],
    }
  },
}

async function round(collect: Collector, settings: Settings): Promise<void> {
  await using flotilla = await startBenchFleet(['server'])
  await using etcd = await startPeerEtcd()
  const targets: [string, Target][] = [
    ['flotilla', targetOf(flotilla.endpoints.etcdV2 ?? '')],
    ['etcd v2', etcd.target],
  ]
  const buildRequest = (request: (target: Target) => string): Contender[] =>
    targets.map(([who, target]) => ({ who, target, request: request(target) }))
  const questions = { put: buildRequest((target) => putV2(target, VALUE_BYTES)), get: buildRequest(getV2) }
  for (const contender of [...questions.put, ...questions.get]) await burst(contender, KEYS)
  for (const connections of CONNECTIONS)
    for (const what of ['put', 'get'] as const) {
      const bars = { 'etcd v2': { rate: atLeast(BARS[what](connections)) } }
      const load = { what: `${what}s`, connections, firstNumber: 0, ring: KEYS, bars }
      await takeTurns(collect, questions[what], load, settings)
    }
  for (const waiters of WAITERS) for (const contender of questions.get) await measureWake(collect, contender, waiters)
}

async function measureWake(collect: Collector, { who, target }: Contender, waiters: number): Promise<void> {
  const host = hostOf(target)
  const path = '/v2/keys/bench/awaited'
  const type = 'application/x-www-form-urlencoded'
  const wait = requestText({ method: 'GET', path: `${path}?wait=true`, host })
  const write = requestText({ method: 'PUT', path, host, type, body: 'value=now' })
  const { wakeMs } = await runLoad({ do: 'wake', target, waiters, wait, write })
  collect.add(who, `wake-up of ${waiters} watchers on one key, p50`, 'ms', wakeMs.p50)
  collect.add(who, `wake-up of ${waiters} watchers on one key, max`, 'ms', wakeMs.max)
}

function targetOf(url: string): Target {
  const { hostname, port } = new URL(url)
  return { host: hostname, port: Number(port) }
}
