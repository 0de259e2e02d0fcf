// deadline: 60 s
/**
 * Runs client-node's informer and ours against a server that is stopped, killed and disconnected. Both must report
 * exactly the acknowledged writes. client-node's stops at every error except 410, so the test restarts it as its
 * documentation advises.
 */
import type { makeInformer, V1ConfigMap } from '@kubernetes/client-node'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { Relay } from '../../support/network/moving-relay.ts'
import { type Product, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { type EventsByKey, followWithClientNode, PATH, throughRelay, withInformerPair } from './informers-beside.ts'

const [CAUGHT_UP_MS, MANY] = [15_000, 20]
const log = pino({ level: process.env.TEST_LOG ?? 'silent' })

interface World {
  readonly writer: ApiClient
  readonly theirs: ReturnType<typeof makeInformer<V1ConfigMap>>
  readonly received: EventsByKey
  readonly ours: ReturnType<typeof createInformer<typeof ConfigMap>>
  readonly relay: Relay
  /** Versions that writes were answered with, by name. */
  readonly written: EventsByKey
  server: Product
  restart(how: 'SIGTERM' | 'SIGKILL'): Promise<void>
}

const test = suite<{ world: World; end: () => Promise<void> }>('informers of client-node and our own')

test.before(async (context) => {
  const dataDir = tempDir()
  const relay = new Relay()
  let server = await startProduct(['server'], { dataDir })
  relay.target = Number(new URL(server.endpoints.api ?? '').port)
  const kubeconfig = throughRelay(server.kubeconfig, await relay.listen())
  const { theirs, received, end: endTheirs } = await followWithClientNode(kubeconfig)
  const client = connect({ kubeconfig })
  const ours = createInformer({ client, kind: ConfigMap, namespace: 'default', log })
  const stop = new AbortController()
  const running = ours.start(stop.signal)
  await ours.ready
  const writer = connect({ kubeconfig })
  context.world = {
    writer,
    theirs,
    received,
    ours,
    relay,
    written: new Map(),
    server,
    async restart(how) {
      if (how === 'SIGKILL') await server.process.crash()
      else await server.stop(how)
      server = await startProduct(['server'], { dataDir })
      this.server = server
      relay.target = Number(new URL(server.endpoints.api ?? '').port)
    },
  }
  context.end = async () => {
    await endTheirs()
    stop.abort()
    await running
    await Promise.all([client.close(), writer.close()])
    await relay.close()
    await server.stop()
  }
})

test.after(async ({ end }) => end())

async function write({ writer, written }: World, name: string, value: number): Promise<void> {
  const namespace = 'default'
  const body = { metadata: { name }, data: { value: `${value}` } }
  const isNew = !written.has(name)
  const { metadata } = isNew
    ? await writer.create(ConfigMap, body, { namespace })
    : await writer.patch(ConfigMap, name, { type: 'merge', body: { data: body.data }, namespace })
  written.set(name, [...(written.get(name) ?? []), String(metadata.resourceVersion)])
}

async function erase({ writer, written }: World, name: string): Promise<void> {
  await writer.delete(ConfigMap, name, { namespace: 'default' })
  written.set(name, [...(written.get(name) ?? []), 'gone'])
}

/** Retries until the server accepts writes again; only acknowledged writes are expected. */
const written = (world: World, name: string, value: number) =>
  until(
    async () => {
      await write(world, name, value)
      return true
    },
    { what: `${name} written`, timeoutMs: CAUGHT_UP_MS },
  )

/** Both hold the last written state, without duplicates or reordering. */
async function caughtUp(world: World): Promise<void> {
  const { theirs, ours, received, written } = world
  const lastOf = (name: string) => written.get(name)?.at(-1)
  const names = [...written.keys()]
  const theirVersion = (name: string) => theirs.get(name, 'default')?.metadata?.resourceVersion ?? 'gone'
  const ourVersion = (name: string) => ours.get(`default/${name}`)?.metadata.resourceVersion ?? 'gone'
  for (const [whose, version] of [
    ['client-node', theirVersion],
    ['ours', ourVersion],
  ] as const)
    await until(() => names.every((name) => version(name) === lastOf(name)), {
      what: `${whose} to hold what was written`,
      timeoutMs: CAUGHT_UP_MS,
    })
  for (const [name, versions] of received) {
    const known = written.get(name)
    if (known === undefined) continue
    assert.is(new Set(versions).size, versions.length, `${name} told twice: ${versions}`)
    assert.equal(
      versions,
      known.filter((version) => versions.includes(version)),
      `${name} in order`,
    )
  }
}

test('both informers observe every write when there are no faults', async ({ world }) => {
  for (let at = 0; at < 20; at++) await write(world, `steady-${at % 5}`, at)
  await erase(world, 'steady-0')
  await caughtUp(world)
  for (const [name, versions] of world.written) assert.equal(world.received.get(name), versions)
})

for (const how of ['SIGTERM', 'SIGKILL'] as const)
  test(`neither informer misses or repeats an event when the server receives ${how}`, async ({ world }) => {
    for (let at = 0; at < 10; at++) await write(world, `before-${how.toLowerCase()}-${at % 3}`, at)
    await world.restart(how)
    for (let at = 10; at < 20; at++) await written(world, `before-${how.toLowerCase()}-${at % 3}`, at)
    await caughtUp(world)
  })

test('both informers see each write once when connections are reset during writes', async ({ world }) => {
  for (let round = 0; round < 4; round++) {
    for (let at = 0; at < 5; at++) await written(world, `reset-${at}`, round * 5 + at)
    world.relay.cut()
  }
  await written(world, 'reset-last', 1)
  await caughtUp(world)
})

test('both informers relist when their resource version has expired', () =>
  withInformerPair(async ({ api, relay, received, sees }) => {
    const { store, feed } = api.registry
    const put = (name: string) => api.request('POST', PATH, { body: { metadata: { name } } })
    for (const name of ['goes', 'stays']) assert.is((await put(name)).code, 201)
    await until(() => sees('goes') && sees('stays'), { what: 'both to see both', timeoutMs: CAUGHT_UP_MS })
    const seen = feed.revision
    relay.target = 0
    relay.cut()
    await api.request('DELETE', `${PATH}/goes`)
    for (let at = 0; at < MANY; at++) await put(`new-${at}`)
    await store.compact(store.revision)
    feed.cache(ConfigMap).reset(feed.revision)
    const missed = await api.request('GET', `${PATH}?watch=1&timeoutSeconds=1&resourceVersion=${seen}`)
    assert.match(missed.text, /"code":410/, 'what they missed is forgotten')
    relay.target = api.port
    await until(() => sees(`new-${MANY - 1}`) && !sees('goes'), { what: 'both to start over', timeoutMs: CAUGHT_UP_MS })
    assert.equal(
      [received.get('goes')?.at(-1), received.get('goes')?.length, received.get('stays')?.length],
      ['gone', 2, 1],
    )
    for (let at = 0; at < MANY; at++) assert.is(received.get(`new-${at}`)?.length, 1)
  }))

test.run()
