/** Measures the API server's CPU time per write and per watch event, excluding the store's share. */
import { call } from '../flotilla/call.ts'
import { readCpuSeconds } from '../flotilla/proc.ts'
import { type BenchFleet, startBenchFleet } from '../flotilla/running.ts'
import { createIdle, hostOf, UNITS } from '../flotilla/units.ts'
import type { Settings } from '../harness/figure.ts'
import type { Collector } from '../harness/rounds.ts'
import { runLoad, runWatch } from '../load/run.ts'
import { requestText } from '../load/template.ts'
import { VALUE_BYTES } from './job.ts'

const WRITERS = 32
const WATCHERS = 100
/** Matches no event, because latency is not measured here. */
const MARKER = '"bench.flotilla.dev/no-stamp":"'

/** The server's CPU time per create, in µs. */
async function microsPerCreate({ api, pid }: BenchFleet, firstNumber: number, requests: number): Promise<number> {
  const before = await readCpuSeconds(pid)
  const request = createIdle(api, VALUE_BYTES)
  const { refused } = await runLoad({ do: 'burst', target: api, request, connections: WRITERS, firstNumber, requests })
  if (Object.keys(refused).length > 0) throw new Error(`refused: ${JSON.stringify(refused)}`)
  return (((await readCpuSeconds(pid)) - before) / requests) * 1e6
}

/** `storeMicros` is the store's CPU time per put with the same number of writers. */
export async function measureOverhead(collect: Collector, settings: Settings, storeMicros: number): Promise<void> {
  settings.report('store: the API server above it')
  const requests = settings.quick ? 2_000 : 20_000
  await using flotilla = await startBenchFleet(['server'])
  await microsPerCreate(flotilla, 0, 2_000)
  const alone = await microsPerCreate(flotilla, 1_000_000, requests)
  collect.add('flotilla server', `CPU time per create, ${WRITERS} connections`, 'µs', alone)
  collect.add('embedded store', `CPU time per put, ${WRITERS} writers`, 'µs', storeMicros)
  collect.add('flotilla server − store', 'CPU time per create', 'µs', alone - storeMicros)
  const watched = await withWatchers(flotilla, () => microsPerCreate(flotilla, 2_000_000, requests))
  collect.add('flotilla server', `CPU time per event, ${WATCHERS} watchers`, 'µs', (watched - alone) / WATCHERS)
}

/** Watches from the latest version, so that existing objects are not sent. */
async function withWatchers<T>({ api }: BenchFleet, work: () => Promise<T>): Promise<T> {
  const { metadata } = (await call(api, 'GET', `${UNITS}?limit=1`)) as { metadata: { resourceVersion: string } }
  const path = `${UNITS}?watch=1&resourceVersion=${metadata.resourceVersion}`
  const request = requestText({ method: 'GET', path, host: hostOf(api) })
  await using _watchers = await runWatch({ do: 'watch', target: api, request, watchers: WATCHERS, marker: MARKER })
  return await work()
}
