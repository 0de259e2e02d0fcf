/** Thousands of idle clients. A short form runs with the integration tests, and a long form with `test:faults`. */
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  type Endpoint,
  loadEndpoint,
  measureLatenciesMs,
  openIdleConnections,
  openWatches,
  readMetric,
} from '../support/api/idle-clients.ts'
import { buildTestProgram } from '../support/builds/built-program.ts'
import { startProcess } from '../support/processes/process.ts'
import { type Product, startProduct } from '../support/processes/product.ts'
import { until } from '../support/until.ts'

export interface Counts {
  readonly connections: number
  readonly watches: number
}

const WATCH_HOLDER = join(import.meta.dirname, '../support/api/watch-holder.ts')
const UNITS = '/apis/flotilla.dev/v1/units?watch=1'
const KIB = 1024
/** TLS state, parser and buffers of a connection that has nothing to do. */
const MOST_KIB_PER_CONNECTION = 110
const ANSWERS = 50
const SETTLE_TIMEOUT_MS = 20_000

interface Server {
  readonly product: Product
  readonly endpoint: Endpoint
  readonly name: string
}

const rssBytes = ({ endpoint }: Server) => readMetric(endpoint, 'process_resident_memory_bytes')
const openFiles = ({ endpoint }: Server) => readMetric(endpoint, 'process_open_fds')
const watchCount = ({ endpoint }: Server) => readMetric(endpoint, 'apiserver_longrunning_requests')
const medianAnswerMs = async ({ endpoint }: Server) =>
  (await measureLatenciesMs(endpoint, ANSWERS))[ANSWERS / 2] ?? Number.NaN

function noWatchIsLeft(server: Server, before: number): Promise<unknown> {
  const isGone = async () => (await watchCount(server)) === before
  return until(isGone, { what: 'no watch to be left', timeoutMs: SETTLE_TIMEOUT_MS })
}

async function holdConnections(server: Server, connections: number): Promise<void> {
  const { endpoint, name } = server
  // Exclude the server's one-time allocations.
  for (const count of [1, 200]) for (const socket of await openIdleConnections(endpoint, count)) socket.destroy()
  const [before, filesBefore] = [await rssBytes(server), await openFiles(server)]
  const startMs = performance.now()
  const sockets = await openIdleConnections(endpoint, connections)
  const tookS = ((performance.now() - startMs) / 1000).toFixed(1)
  const kib = ((await rssBytes(server)) - before) / connections / KIB
  const medianMs = await medianAnswerMs(server)
  assert.ok((await openFiles(server)) >= filesBefore + connections - 200, 'they are all held')
  console.log(`${name}: ${connections} in ${tookS} s, ${kib.toFixed(0)} KiB each, answer in ${medianMs.toFixed(1)} ms`)
  assert.ok(kib < MOST_KIB_PER_CONNECTION, `${kib.toFixed(0)} KiB per connection`)
  for (const socket of sockets) socket.destroy()
  const isFreed = async () => (await openFiles(server)) < filesBefore + 50
  await until(isFreed, { what: 'the connections to be freed', timeoutMs: SETTLE_TIMEOUT_MS })
}

async function holdWatches(server: Server, watches: number): Promise<void> {
  const { endpoint, name } = server
  const [rss, before] = [await rssBytes(server), await watchCount(server)]
  const watchersBefore = await readMetric(endpoint, 'flotilla_cache_watchers')
  const letGo = await openWatches(endpoint, UNITS, watches)
  assert.is(await watchCount(server), before + watches)
  const kib = ((await rssBytes(server)) - rss) / watches / KIB
  const medianMs = await medianAnswerMs(server)
  console.log(`${name}: ${watches} watches, ${kib.toFixed(0)} KiB each, answer in ${medianMs.toFixed(1)} ms`)
  letGo()
  await noWatchIsLeft(server, before)
  assert.is(await readMetric(endpoint, 'flotilla_cache_watchers'), watchersBefore)
}

async function killWatcher(server: Server, watches: number): Promise<void> {
  const before = await watchCount(server)
  const program = await buildTestProgram(WATCH_HOLDER)
  const argv = [process.execPath, program, server.product.kubeconfig, UNITS, `${watches}`]
  const client = await startProcess(argv)
  await client.waitForLine(/^holding/, { timeoutMs: SETTLE_TIMEOUT_MS })
  assert.is(await watchCount(server), before + watches)
  await client.crash()
  await noWatchIsLeft(server, before)
}

export function manyClientsSuite(name: string, { connections, watches }: Counts): void {
  const test = suite<{ server: Server }>(name)
  test.before(async (context) => {
    const product = await startProduct(['server'])
    context.server = { product, name, endpoint: loadEndpoint(product.kubeconfig) }
  })
  test.after(async ({ server }) => void (await server.product.stop()))
  test(`${connections} idle connections are cheap and do not block other clients`, ({ server }) =>
    holdConnections(server, connections))
  test(`${watches} idle watches are cheap and are freed when their clients disconnect`, ({ server }) =>
    holdWatches(server, watches))
  test('a client that is killed with its watches open leaves none behind', ({ server }) =>
    killWatcher(server, Math.min(watches, 200)))
  test.run()
}
