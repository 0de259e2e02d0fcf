/** Measures watch delivery to 1,000 watchers at 100 changes per second, with one more watcher that never reads. */
import { call } from './flotilla/call.ts'
import { peakOf, readCpuSeconds, residentMB } from './flotilla/proc.ts'
import { hostOf } from './flotilla/units.ts'
import { atMost, type Benchmark, type Goal, type Settings, type Unit } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import type { Spread } from './harness/statistics.ts'
import { burst } from './load/compare.ts'
import { CONFIG_MAPS, configMapName, createConfigMap } from './load/config-maps.ts'
import type { Target } from './load/connection.ts'
import { runLoad, runWatch } from './load/run.ts'
import { stalledWatch } from './load/stalled.ts'
import { NUMBER, requestText, STAMP } from './load/template.ts'
import { type Api, startApis } from './peers/apis.ts'
import { withoutKubeApiserver } from './peers/kube-apiserver.ts'

const WATCHERS = 1_000
const CHANGES_PER_SECOND = 100
const OBJECTS = 100
const ANNOTATION = 'bench.flotilla.dev/sent-at'
const TURN_MS = 30_000
const DELIVERY_P99_MS = atMost(250)
const NONE = atMost(0)

export const watch: Benchmark = {
  name: 'watch',
  asks: `watch latency and completeness with ${WATCHERS} watchers and ${CHANGES_PER_SECOND} changes per second`,
  async run(settings) {
    return {
      figures: await rounds(settings.quick ? 1 : 2, 0, (collect) => round(collect, settings)),
      notes: [
        'one more watcher never reads; its backlog fits in the kernel buffers, so it is not disconnected (tests cover that)',
        'delivery = from sending the write until it arrives; the watchers share the CPUs with the server',
        ...withoutKubeApiserver(),
      ],
    }
  },
}

async function round(collect: Collector, settings: Settings): Promise<void> {
  await using apis = await startApis()
  let ours: Spread | undefined
  for (const api of apis.all) {
    settings.report(`watch: ${api.who}`)
    const delivery = await deliver(collect, api, settings)
    ours ??= delivery
    if (ours === delivery) continue
    for (const percent of ['p50', 'p99'] as const)
      collect.add(`flotilla ÷ ${api.who}`, `delivery ${percent}`, '×', ours[percent] / delivery[percent])
  }
}

async function deliver(collect: Collector, { who, target, pids }: Api, settings: Settings): Promise<Spread> {
  const isOurs = who === 'flotilla'
  await burst({ who, target, request: createConfigMap(target, 512) }, OBJECTS)
  const marker = `"${ANNOTATION}":"`
  const request = await watchRequest(target)
  await using watchers = await runWatch({ do: 'watch', target, request, watchers: WATCHERS, marker })
  using _stalled = await stalledWatch(target, request)
  const total = async (measure: (pid: number) => Promise<number>) =>
    (await Promise.all(pids.map(measure))).reduce((sum, value) => sum + value, 0)
  const before = await total(readCpuSeconds)
  const peak = peakOf(() => total(residentMB))
  const durationMs = settings.quick ? 2_000 : TURN_MS
  const steady = { do: 'paced', ring: OBJECTS, connections: 8, perSecond: CHANGES_PER_SECOND, durationMs } as const
  const writes = await runLoad({ target, firstNumber: 0, ...steady, request: changeRequest(target) })
  const { events, deliveryMs } = await watchers.finish()
  const seconds = (await total(readCpuSeconds)) - before
  if (deliveryMs === undefined) throw new Error(`${who} delivered nothing`)
  const add = (what: string, unit: Unit, value: number, bar?: Goal) =>
    collect.add(who, what, unit, value, isOurs ? bar : undefined)
  add('delivery p50', 'ms', deliveryMs.p50)
  add('delivery p99', 'ms', deliveryMs.p99, DELIVERY_P99_MS)
  add('missed', 'events', writes.requests * WATCHERS - events, NONE)
  add('changes', '/s', writes.requests / writes.seconds)
  add('the write itself, p99', 'ms', writes.latencyMs.p99)
  add('CPU time, store included', 's', seconds)
  add('memory, store included, peak', 'MB', await peak.stop())
  return deliveryMs
}

/** Watches from the latest version, so that existing objects are not sent. */
async function watchRequest(target: Target): Promise<string> {
  const { metadata } = (await call(target, 'GET', CONFIG_MAPS)) as { metadata: { resourceVersion: string } }
  const path = `${CONFIG_MAPS}?watch=1&resourceVersion=${metadata.resourceVersion}`
  return requestText({ method: 'GET', path, host: hostOf(target) })
}

function changeRequest(target: Target): string {
  const body = JSON.stringify({ metadata: { annotations: { [ANNOTATION]: STAMP } } })
  const path = `${CONFIG_MAPS}/${configMapName(NUMBER)}`
  return requestText({ method: 'PATCH', path, host: hostOf(target), type: 'application/merge-patch+json', body })
}
