/** Measures durable creates through the API, compared with kube-apiserver. */
import { readCpuSeconds } from './flotilla/proc.ts'
import { createIdle } from './flotilla/units.ts'
import { atLeast, atMost, type Benchmark, type Settings } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import {
  AUTHENTICATION_NOTE,
  METHODS,
  type Method,
  methodsInRound,
  withLessFavorable,
  withMethod,
} from './load/authentication.ts'
import { type Bars, burst, takeTurns } from './load/compare.ts'
import { createConfigMap } from './load/config-maps.ts'
import { type Api, startApis } from './peers/apis.ts'
import { withoutKubeApiserver } from './peers/kube-apiserver.ts'

const OBJECT_BYTES = 1024
const P99 = atMost(0.5)
/** Targets relative to kube-apiserver, by number of connections. */
const BARS: Readonly<Record<number, Bars>> = {
  1: { rate: atLeast(1), p99: P99 },
  32: { rate: atLeast(3), p99: P99 },
  256: { rate: atLeast(3), p99: P99 },
}
/** Requests that warm up the JIT and the pools before measuring. */
const WARM_UP = 5_000
/** Requests over which CPU time per create is averaged. */
const COUNTED = 3_000
const TIMES = { warmupMs: 300, durationMs: 1_700 }
/** Keeps the object names of different loads apart. */
const NUMBERS_PER_LOAD = 1_000_000

export const creates: Benchmark = {
  name: 'creates',
  asks: `throughput of durable creates of ${OBJECT_BYTES}-byte objects`,
  async run(settings) {
    const figures = await rounds(settings.quick ? 1 : 3, 0, (collect, round) => measure(collect, round, settings))
    return {
      figures: withLessFavorable(figures),
      notes: [
        AUTHENTICATION_NOTE,
        'CPU time: of the server and its store, 32 connections, client certificate',
        ...withoutKubeApiserver(),
      ],
    }
  },
}

/** Every round starts with empty servers, so that rounds are comparable. */
async function measure(collect: Collector, round: number, settings: Settings): Promise<void> {
  await using apis = await startApis()
  const contendersOf = (method: Method) =>
    apis.all.map(({ who, targets: { [method]: target } }) => ({
      who,
      target,
      request: createConfigMap(target, OBJECT_BYTES),
    }))
  let firstNumber = 0
  for (const method of METHODS) {
    firstNumber += NUMBERS_PER_LOAD
    const requests = WARM_UP / METHODS.length / (settings.quick ? 10 : 1)
    for (const contender of contendersOf(method)) await burst(contender, requests, firstNumber)
  }
  for (const [connections, bars] of Object.entries(BARS))
    for (const method of methodsInRound(round)) {
      firstNumber += NUMBERS_PER_LOAD
      const load = { what: withMethod('creates', method), connections: Number(connections), firstNumber, times: TIMES }
      await takeTurns(collect, contendersOf(method), { ...load, bars: { 'kube-apiserver': bars } }, settings)
    }
  for (const api of apis.all)
    await costOfOne(collect, api, 'ConfigMap', createConfigMap(api.target, OBJECT_BYTES), settings)
  const [ours] = apis.all
  if (ours) await costOfOne(collect, ours, 'Unit', createIdle(ours.target, OBJECT_BYTES), settings)
}

async function costOfOne(
  collect: Collector,
  api: Api,
  kind: string,
  request: string,
  { quick }: Settings,
): Promise<void> {
  const { who, target, pids } = api
  const count = quick ? COUNTED / 10 : COUNTED
  const spent = async () => (await Promise.all(pids.map(readCpuSeconds))).reduce((sum, seconds) => sum + seconds, 0)
  const contender = { who, target, request }
  await burst(contender, count / 5, 10_000_000)
  const before = await spent()
  await burst(contender, count, 20_000_000)
  collect.add(who, `CPU time of one create, ${kind}`, 'µs', (((await spent()) - before) * 1e6) / count)
}
