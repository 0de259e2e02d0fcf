/** Uploads and copies that omit layers. m1 has the image store under test, and m2 the classic one. */
import { randomBytes } from 'node:crypto'
import { EventEmitter, once } from 'node:events'
import { truncateSync } from 'node:fs'
import { join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import * as assert from 'uvu/assert'
import { LoadedImage, Machine, Namespace } from '../../crds/index.ts'
import { AGENT_FEATURES, IMAGE_LAYERS } from '../../crds/machine/agent-features.ts'
import { type Captured, captureOutput } from '../../lib/client/exec.ts'
import { attachImageSession } from '../../lib/domain/agent-api/images.ts'
import { computeDigest, listArchivedImages } from '../../lib/domain/images/archive.ts'
import { computeChainIds, MISSING_LAYERS, offerLayers } from '../../lib/domain/images/layer-offer.ts'
import { fetchConfig, machineSource } from '../../lib/domain/images/transfer.ts'
import { type LoadResult, namespaceImagesPath } from '../../lib/domain/server-api/namespace-images.ts'
import { run } from '../../lib/os/command.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { openImageStorage } from '../../node-agent/images/integrity/storage.ts'
import { saveImage } from '../../node-agent/images/local-store.ts'
import { machineArchitecture } from '../../node-agent/machine/facts.ts'
import { type StorageInfo, usesContainerdStore } from '../../node-agent/pods/docker-directories.ts'
import type { ImageInfo } from '../../node-agent/pods/engine.ts'
import { ensureImage } from '../../node-agent/pods/images.ts'
import { sandboxImage } from '../../node-agent/pods/sandbox-image.ts'
import type { DockerdOptions } from '../support/pods/dockerd.ts'
import { packFiles } from '../support/pods/image-archive.ts'
import { startImageRegistry } from '../support/pods/image-registry.ts'
import { type ExtraMachine, type PodMachine, startPodMachine } from '../support/pods/pod-machine.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('omitted image layers', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const { signal } = new AbortController()
const architecture = machineArchitecture()
/** More than the buffers between a client and Docker hold. */
const LARGE_BYTES = 16_000_000
let m1: PodMachine
let m2: ExtraMachine
let fullExportCount = 0

/** Needs a network namespace of its own. */
export function runImageLayersSuite(options: DockerdOptions = {}): void {
  test.before(async () => {
    m1 = await startPodMachine({ ...options, network: 'shared' })
    m2 = await m1.addMachine('m2')
    for (const name of ['red', 'blue']) await m1.admin.create(Namespace, { metadata: { name } })
    for (const { loadedImages } of [m1, m2]) {
      const exportAll = loadedImages.export
      loadedImages.export = (id) => {
        fullExportCount += 1
        return exportAll(id)
      }
    }
  })
  test.after(async () => {
    await m2?.[Symbol.asyncDispose]()
    await m1?.[Symbol.asyncDispose]()
  })
  test.run()
}

function layer(text: string, sizeBytes = 100): Buffer {
  return packFiles({ [text]: Buffer.alloc(sizeBytes, text) })
}

async function countPresent(namespace: string, layers: readonly Buffer[]): Promise<number> {
  const socket = await m1.admin.openSocket(`${namespaceImagesPath(namespace)}?layers=true`, signal)
  const chainIds = computeChainIds(layers.map(computeDigest))
  return (await offerLayers(socket, { chainIds, architecture }, signal)).present.length
}

/** `name` is `NAMESPACE/IMAGE`. */
async function upload(name: string, layers: readonly Buffer[], omittedCount: number): Promise<Captured> {
  const [namespace = '', reference] = name.split('/')
  const diffIds = layers.map(computeDigest)
  const config = Buffer.from(
    JSON.stringify({ architecture, os: 'linux', rootfs: { type: 'layers', diff_ids: diffIds } }),
  )
  const omitted = computeChainIds(diffIds).slice(0, omittedCount).slice(-1)
  const request = JSON.stringify({
    architecture,
    omitted,
    images: [{ id: computeDigest(config), references: [reference] }],
  })
  const files = Object.fromEntries(layers.slice(omittedCount).map((bytes, position) => [position, gzipSync(bytes)]))
  const stdin = Readable.from([packFiles({ ...files, config })])
  const socket = await m1.admin.openSocket(
    `${namespaceImagesPath(namespace)}?${new URLSearchParams({ request })}`,
    signal,
  )
  return captureOutput((output) => attachImageSession(socket, { ...output, stdin }, signal))
}

/** Resolves with the machines that have the image, after Docker has exported all of its layers on each. */
async function load(name: string, layers: readonly Buffer[], omittedCount: number): Promise<string[]> {
  const { loaded, failed }: LoadResult = JSON.parse((await upload(name, layers, omittedCount)).stdout)
  assert.equal(failed, [])
  for (const { machine } of loaded) {
    const archive = await saveImage((machine === 'm1' ? m1 : m2).dockerd.engine, `flotilla.invalid/${name}`)
    assert.is((await listArchivedImages(archive).finally(() => archive.destroy()))?.length, 1)
  }
  return loaded.map(({ machine }) => machine)
}

/** As for a pod of `blue`. The containerd store reuses any layer that a registry names, so this uses the classic one. */
function pullOnM2(image: string): Promise<ImageInfo> {
  const callbacks = { namespace: 'blue', loadedImages: m2.loadedImages, onPulled: () => {}, recordEvent: () => {} }
  return ensureImage(m2.dockerd.engine, { image, imagePullPolicy: 'Always' }, [], callbacks, signal)
}

/** The configuration of an image with one layer, by the spelling of `rootfs`. */
function configOf(layersByKey: Readonly<Record<string, Buffer>>): Buffer {
  const toRootFs = (bytes: Buffer): object => ({ type: 'layers', diff_ids: [computeDigest(bytes)] })
  const entries = Object.entries(layersByKey).map(([key, bytes]) => [key, toRootFs(bytes)])
  return Buffer.from(JSON.stringify({ architecture, os: 'linux', ...Object.fromEntries(entries) }))
}

async function setStatus(machine: string, status: object): Promise<void> {
  await m1.admin.patch(Machine, machine, { type: 'merge', subresource: 'status', body: { status } })
}

async function loadWithoutM2(name: string, layers: readonly Buffer[]): Promise<void> {
  await setStatus('m2', { architecture: 's390x' })
  assert.equal(await load(name, layers, 0), ['m1'])
  await setStatus('m2', { architecture })
}

/** Empty for the classic store. */
async function listLeases(): Promise<string[]> {
  const info: StorageInfo = await m1.dockerd.engine.docker.info()
  if (!usesContainerdStore(info)) return []
  const { code, stdout } = await run('ctr', ['-a', info.Containerd?.Address ?? '', '-n', 'moby', 'leases', 'ls', '-q'])
  assert.is(code, 0)
  return stdout.split('\n')
}

async function truncateFile({ dockerd: { engine } }: ExtraMachine, name: string, file: string): Promise<void> {
  const image = await engine.image(`flotilla.invalid/${name}`)
  const [lowest] = await (await openImageStorage(engine, signal)).listLayers(image?.id ?? '')
  assert.ok(lowest)
  truncateSync(join(lowest.directory, file))
}

for (const behind of ['m1', 'm2'])
  test(`${behind} copies only the layers that it lacks after missing a build`, async () => {
    const [base, libraries] = [layer(behind), layer('libraries', 3_000_000)]
    await load(`red/${behind}:1`, [base, layer('v1')], 0)
    await setStatus(behind, { architecture: 's390x' })
    assert.is((await load(`red/${behind}:2`, [base, libraries, layer('v2')], 1)).length, 1)
    await setStatus(behind, { architecture })
    const layers = [base, libraries, layer('v3'), layer('v3')]
    assert.is(await countPresent('red', layers), 2)
    assert.equal(await load(`red/${behind}:3`, layers, 2), ['m1', 'm2'])
    assert.is(fullExportCount, 0)
  })

test('a machine exports two images at a time, and reads them only as fast as their receivers', async () => {
  await loadWithoutM2('red/large:1', [packFiles({ random: randomBytes(3 * LARGE_BYTES) })])
  const image = (await m1.admin.list(LoadedImage)).items.find(({ spec }) => spec.reference.endsWith('/large:1'))
  assert.ok(image)
  await until(() => fetchConfig(m1.admin, 'm1', image, signal), { what: 'the machine holds the image' })
  const archives: Readable[] = []
  const exportAll = m1.loadedImages.export
  m1.loadedImages.export = async (id) => {
    const archive = await exportAll(id)
    archives.push(archive)
    return archive
  }
  const served: (() => void)[] = []
  const receivers = [1, 2, 3].map(() => {
    const stop = new AbortController()
    const disconnect = (): void => {
      stalled.destroy()
      stop.abort()
    }
    const stalled = new Writable({ write: () => void served.push(disconnect) })
    const source = machineSource(m1.admin, 'm1', image, { format: 'gzip' })
    return { disconnect, done: source(stalled, stop.signal).catch(() => {}) }
  })
  try {
    await until(() => served.length >= 2, { what: 'data for two receivers', timeoutMs: 60_000 })
    const listEnded = (): boolean[] => archives.map((archive) => archive.readableEnded)
    assert.equal(listEnded(), [false, false])
    await fetchConfig(m1.admin, 'm1', image, signal)
    served[0]?.()
    await until(() => served.length === 3, { what: 'data for the third receiver', timeoutMs: 60_000 })
  } finally {
    m1.loadedImages.export = exportAll
    for (const { disconnect } of receivers) disconnect()
    await Promise.all(receivers.map(({ done }) => done))
  }
  await until(() => archives.every((archive) => archive.destroyed), { what: 'the exports end' })
})

test('a machine loads two uploads at a time, and the others are queued', async () => {
  const { receive } = m1.loadedImages
  const admission = new EventEmitter()
  let startedCount = 0
  m1.loadedImages.receive = async (...args) => {
    startedCount += 1
    if (startedCount <= 2) await once(admission, 'continue')
    return receive(...args)
  }
  const receiveOnM2 = m2.loadedImages.receive
  let finishedOnM2 = 0
  m2.loadedImages.receive = (...args) => receiveOnM2(...args).finally(() => finishedOnM2++)
  // The server runs one load of a namespace at a time.
  const namespaces = ['first', 'second', 'third', 'fourth']
  for (const name of namespaces) await m1.admin.create(Namespace, { metadata: { name } })
  const loads = namespaces.map((name) => load(`${name}/queued:1`, [layer(name)], 0))
  try {
    await until(() => finishedOnM2 === 4, { what: 'the other machine has all four' })
    assert.is(startedCount, 2)
  } finally {
    m1.loadedImages.receive = receive
    m2.loadedImages.receive = receiveOnM2
    admission.emit('continue')
  }
  for (const machines of await Promise.all(loads)) assert.equal(machines, ['m1', 'm2'])
})

test("another namespace's layer is treated like an unknown one", async () => {
  await load('red/secret:1', [layer('secret')], 0)
  for (const base of [layer('secret'), layer('unknown')]) {
    assert.is(await countPresent('blue', [base]), 0)
    assert.is(await upload('blue/web:1', [base, layer('v1')], 1).catch(errorMessage), MISSING_LAYERS)
  }
})

test("a pull gets another namespace's layer only if the registry serves it", async () => {
  await using registry = await startImageRegistry()
  const base = layer('common')
  const [config, blob, otherBlob] = [configOf({ rootfs: base }), gzipSync(base), gzipSync(layer('other'))]
  await load('red/common:1', [base], 0)
  registry.pushManifest('named', config, blob, [config])
  assert.match(String(await pullOnM2(`${registry.host}/named`).catch(errorMessage)), 'unknown blob')
  registry.pushManifest('swapped', config, otherBlob, [config, otherBlob])
  assert.match(String(await pullOnM2(`${registry.host}/swapped`).catch(errorMessage)), "don't match")
  assert.is(await countPresent('blue', [base]), 0)
  registry.pushManifest('served', config, blob, [config, blob])
  const { id, pinnedId } = await pullOnM2(`${registry.host}/served`)
  assert.is(pinnedId, id, 'the container does not follow the tag')
  assert.is(await countPresent('blue', [base]), 1)
})

test("a pull that names the ID of another namespace's image does not make its layers public", async () => {
  await using registry = await startImageRegistry()
  const secret = layer('identified')
  await load('red/identified:1', [secret], 0)
  const image = await m2.dockerd.engine.image('flotilla.invalid/red/identified:1')
  const { config } = await m2.loadedImages.read(image?.id ?? '')
  registry.pushManifest('web', config, gzipSync(secret), [])
  assert.match(String(await pullOnM2(`${registry.host}/web`).catch(errorMessage)), 'belongs to another namespace')
  assert.is(await countPresent('blue', [secret]), 0)
})

test('a pull does not make a layer public that it lists under a key which Docker overrides', async () => {
  await using registry = await startImageRegistry()
  const [secret, own] = [layer('listed'), layer('own')]
  await load('red/listed:1', [secret], 0)
  const config = configOf({ rootfs: secret, RootFS: own })
  registry.pushManifest('web', config, gzipSync(own), [config, gzipSync(own)])
  await pullOnM2(`${registry.host}/web`)
  assert.is(await countPresent('blue', [secret]), 0)
})

test('a pulled layer may be omitted only if the registry has served it without a login', async () => {
  await using closed = await startImageRegistry('app:right')
  await using open = await startImageRegistry()
  const layers = [sandboxImage().archive, layer('v1')]
  const callbacks = { loadedImages: m1.loadedImages, onPulled: () => {}, recordEvent: () => {} }
  const login = { serveraddress: closed.host, username: 'app', password: 'right' }
  await ensureImage(
    m1.dockerd.engine,
    { image: `${closed.host}/private:1`, imagePullPolicy: 'Always' },
    [login],
    callbacks,
    signal,
  )
  assert.is(await countPresent('blue', layers), 0)
  await ensureImage(
    m1.dockerd.engine,
    { image: `${open.host}/public:1`, imagePullPolicy: 'Always' },
    [],
    callbacks,
    signal,
  )
  assert.is(await countPresent('blue', layers), 1)
  assert.equal(await load('blue/based:1', layers, 1), ['m1', 'm2'])
})

test('omitted layers count toward the size limit', async () => {
  const annotations = { 'flotilla.dev/max-image-size': '1M' }
  await m1.admin.create(Namespace, { metadata: { name: 'small', annotations } })
  const base = layer('large', 600_000)
  await load('small/web:1', [base], 0)
  assert.match((await upload('small/web:2', [base, layer('more', 600_000)], 1)).stderr, "exceeds the namespace's limit")
})

test('a damaged base is replaced from another machine, or else requested from the client', async () => {
  const base = layer('fragile')
  await load('red/fragile:1', [base, layer('v1')], 0)
  await truncateFile(m1, 'red/fragile:1', 'fragile')
  assert.equal(await load('red/fragile:1', [base, layer('v2')], 1), ['m1', 'm2'])
  for (const machine of [m1, m2]) await truncateFile(machine, 'red/fragile:1', 'fragile')
  assert.match(String(await upload('red/fragile:1', [base, layer('v3')], 1).catch(errorMessage)), MISSING_LAYERS)
})

test('a slow copy defers a restart of Docker, and does not take the name from a later build', async () => {
  const name = 'flotilla.invalid/red/slow:1'
  const exportAll = m1.loadedImages.export
  let laterId: string | undefined
  let wasGuarded = false
  await loadWithoutM2('red/slow:1', [layer('earlier')])
  m1.loadedImages.export = async (id) => {
    m1.loadedImages.export = exportAll
    wasGuarded = m2.restartGuard.isInUse()
    const archive = await buffer(await exportAll(id))
    await load('red/slow:1', [layer('later')], 0)
    laterId = (await m2.dockerd.engine.image(name))?.id
    return Readable.from([archive])
  }
  assert.match(String(await m2.loadedImages.resolve(name, () => {}).catch(errorMessage)), 'was replaced')
  assert.ok(wasGuarded)
  assert.ok(laterId)
  assert.is((await m2.dockerd.engine.image(name))?.id, laterId)
})

test('a canceled load leaves no lease in containerd', async () => {
  const before = await listLeases()
  const client = new AbortController()
  async function* sendAndCancel(): AsyncGenerator<Buffer> {
    const archive = layer('canceled', 2 * LARGE_BYTES)
    for (let offset = 0; offset < LARGE_BYTES; offset += 100_000) yield archive.subarray(offset, offset + 100_000)
    client.abort(new Error('canceled'))
  }
  const loading = m1.dockerd.engine.load(Readable.from(sendAndCancel()), client.signal)
  assert.is(await loading.catch(errorMessage), 'canceled')
  assert.equal(
    (await listLeases()).filter((lease) => !before.includes(lease)),
    [],
  )
})

test('a copy that breaks off within a layer is repeated with all layers', async () => {
  const layers = [layer('shared'), layer('broken', 3_000_000)]
  await load('red/broken:1', layers.slice(0, 1), 0)
  await loadWithoutM2('red/broken:2', layers)
  async function* breakOff(): AsyncGenerator<Buffer> {
    yield Buffer.alloc(2_000_000)
    throw new Error('the holder has failed')
  }
  const open = async () => ({ sizeBytes: 3_000_000, content: breakOff() })
  const { read } = m1.loadedImages
  m1.loadedImages.read = async (id) => {
    const image = await read(id)
    return { ...image, layers: image.layers.map((content) => ({ ...content, open })) }
  }
  fullExportCount = 0
  assert.equal(await load('red/broken:3', [...layers, layer('v3')], 2), ['m1', 'm2'])
  assert.is(fullExportCount, 1)
  m1.loadedImages.read = read
})

test('an agent without the feature receives only whole images', async () => {
  await setStatus('m2', { agentFeatures: { names: AGENT_FEATURES.filter((name) => name !== IMAGE_LAYERS) } })
  assert.equal(await load('red/legacy:1', [layer('legacy')], 0), ['m1', 'm2'])
  assert.equal(await load('red/legacy:2', [layer('legacy'), layer('v2')], 1), ['m1'])
  await setStatus('m2', { agentFeatures: { names: AGENT_FEATURES } })
})

test('an upload does not wait again for a machine that did not answer its offer', async () => {
  await load('blue/hung:1', [layer('hung')], 0)
  let queryCount = 0
  m2.loadedImages.reportLayers = () => {
    queryCount += 1
    return new Promise(() => {})
  }
  assert.is(await countPresent('blue', [layer('hung')]), 1)
  assert.equal(await load('blue/hung:2', [layer('hung'), layer('v2')], 1), ['m1'])
  assert.is(queryCount, 1)
})
