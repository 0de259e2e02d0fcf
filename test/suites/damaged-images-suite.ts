/** The repair of damaged images, for each of Docker's image stores. The tests empty files, as a power cut does. */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod } from '../../crds/index.ts'
import { toHex } from '../../node-agent/images/integrity/layer.ts'
import { openImageStorage } from '../../node-agent/images/integrity/storage.ts'
import { ensureImage } from '../../node-agent/pods/images.ts'
import type { PodContainer } from '../../node-agent/pods/plan.ts'
import { SANDBOX_IMAGE } from '../../node-agent/pods/sandbox-image.ts'
import { type CommandResult, runCommand } from '../support/clients/cli.ts'
import { writeImageArchive } from '../support/compose/image-archive.ts'
import { BUSYBOX, importDirectory } from '../support/pods/dockerd.ts'
import { startImageRegistry } from '../support/pods/image-registry.ts'
import { type ExtraMachine, isReady, type PodMachine, shell, startPodMachine } from '../support/pods/pod-machine.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

type ImageStore = 'overlay2' | 'containerd'

const test = suiteOf('damaged images', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
let store: ImageStore
let dataRoot: string
let m1: PodMachine
let m2: ExtraMachine

/** The caller has moved to its own network. */
export function runDamagedImagesSuite(imageStore: ImageStore): void {
  store = imageStore
  if (store === 'overlay2') test('images whose records Docker cannot load are replaced', replacesCorruptRecords)
  test.run()
}

test.before(async () => {
  dataRoot = tempDir()
  const options = store === 'containerd' ? ['--feature', 'containerd-snapshotter=true'] : []
  m1 = await startPodMachine({ network: 'shared', dataRoot, options })
  m2 = await m1.addMachine('m2')
})
test.after(async () => {
  await m2?.[Symbol.asyncDispose]()
  await m1?.[Symbol.asyncDispose]()
})

/** The images share their lower layer. The upper one has the file /NAME.txt. */
function buildArchive(...names: string[]): string {
  const images = names.map((name) => ({ name: `${name}:1`, files: { [`/${name}.txt`]: name }, config: {} }))
  return writeImageArchive(images).path
}

function load(archive: string, ...flags: string[]): Promise<CommandResult> {
  return runCommand(['image', 'load', archive, ...flags], m1.server)
}

/** The unpacked files of this name on m1. */
function findFiles(name: string): string[] {
  const output = execFileSync('find', [dataRoot, '-ignore_readdir_race', '-type', 'f', '-name', name])
  return output.toString().split('\n').filter(Boolean)
}

function findFile(name: string): string {
  const [path, ...others] = findFiles(name)
  assert.ok(path, `${name} is unpacked`)
  assert.equal(others, [])
  return path
}

function createPod(name: string, image: string, check = 'true'): Promise<void> {
  const containers = [shell(`${check} && exec sleep 600`, { image })]
  return m1.createPod(name, { hostNetwork: true, terminationGracePeriodSeconds: 1, containers })
}

async function deletePod(name: string): Promise<void> {
  await m1.admin.delete(Pod, name, { namespace: 'default' })
  await m1.waitForDeletion(name)
}

async function findId(name: string): Promise<string> {
  return (await m1.dockerd.engine.image(name))?.id ?? ''
}

test('a healthy image with unusual files passes', async () => {
  const root = tempDir()
  for (const name of ['l'.repeat(200), 'two\nlines', 'größe']) writeFileSync(join(root, name), name.repeat(5_000))
  writeFileSync(Buffer.from(`${root}/\xff`, 'latin1'), 'not UTF-8')
  execFileSync('sh', ['-c', 'touch empty && mkfifo pipe && ln größe hard && ln -s /missing soft'], { cwd: root })
  await importDirectory(m1.dockerd.engine, root, 'unusual:1')
  const { integrity } = m1.loadedImages
  assert.is(await integrity.check(await findId('unusual:1'), 'now'), undefined)
  writeFileSync(findFile('l'.repeat(200)), 'x', { flag: 'r+' })
  assert.match((await integrity.check(await findId('unusual:1'), 'now'))?.description ?? '', 'wrong checksum')
})

test('a pulled image is pulled again, and is kept while its registry is down', async () => {
  const { loadedImages, dockerd } = m1
  const callbacks = { loadedImages, checkMode: 'now', onPulled: () => {}, recordEvent: () => {} } as const
  let image = ''
  const ensure = () =>
    ensureImage(dockerd.engine, { name: 'c', image } as PodContainer, [], callbacks, new AbortController().signal)
  {
    await using registry = await startImageRegistry()
    image = `${registry.host}/pulled:1`
    await ensure()
    truncateSync(findFile('pause'))
    await ensure()
    assert.ok(readFileSync(findFile('pause')).length > 0)
  }
  truncateSync(findFile('pause'))
  assert.match(await ensure().then(() => 'started', String), /is damaged .* restore access to its registry/)
  await dockerd.engine.docker.getImage(image).remove()
})

test('a damaged sandbox image is rebuilt, and running pods are not disturbed', async () => {
  await createPod('before', BUSYBOX)
  await m1.waitForPod('before', isReady)
  const listRunning = async () => (await m1.dockerd.engine.docker.listContainers()).map(({ Id }) => Id)
  const runningBefore = await listRunning()
  rmSync(findFile('pause'))
  assert.ok(await m1.loadedImages.integrity.check(await findId(SANDBOX_IMAGE), 'now'))
  await createPod('after', BUSYBOX)
  await m1.waitForPod('after', isReady)
  const runningAfter = await listRunning()
  assert.ok(runningBefore.every((id) => runningAfter.includes(id)))
  await Promise.all(['before', 'after'].map(deletePod))
})

test('a damaged lower layer is not exported, and all images that share it are copied again', async () => {
  const others = findFiles('busybox')
  const healthyId = await findId(BUSYBOX)
  assert.is((await load(buildArchive('one', 'two'))).code, 0)
  const heldIds = m1.loadedImages.heldIds()
  for (const path of findFiles('busybox')) if (!others.includes(path)) truncateSync(path)
  assert.match(await m1.loadedImages.export(heldIds[0] ?? '').then(() => 'exported', String), 'damaged')
  await until(() => m1.loadedImages.heldIds().length === 2, { what: 'both copies', timeoutMs: 60_000 })
  for (const path of findFiles('busybox')) assert.ok(readFileSync(path).length > 0)
  assert.is(await findId(BUSYBOX), healthyId)
})

test('a crashing pod reveals the damage of the only copy, and a second load repairs it', async () => {
  const archive = buildArchive('sole')
  const heldIds = m1.loadedImages.heldIds()
  assert.is((await load(archive, '-m', 'm1')).code, 0)
  truncateSync(findFile('sole.txt'))
  await createPod('sole', 'sole:1', 'echo size=$(wc -c </sole.txt) && test -s /sole.txt')
  const readWaiting = ({ status }: Pod) => status?.containerStatuses?.[0]?.state?.waiting
  const pod = await m1.waitForPod('sole', (current) => readWaiting(current)?.reason === 'ImageDamaged')
  assert.match(readWaiting(pod)?.message ?? '', /sole.txt has 0 bytes .* flotilla image load/)
  assert.equal(m1.loadedImages.heldIds(), heldIds)
  assert.equal(await load(archive, '-m', 'm1'), { code: 0, stdout: 'm1: loaded sole:1\n', stderr: '' })
  await m1.waitForPod('sole', isReady)
  assert.is(readFileSync(findFile('sole.txt'), 'utf8'), 'sole')
  assert.match((await runCommand(['logs', 'pod/sole', '--since', '1h'], m1.server)).stdout, 'size=0')
  await deletePod('sole')
})

test('a corrupt index prevents exports but not starts, and a load repairs it once the image is unused', async () => {
  const { integrity } = m1.loadedImages
  const archive = buildArchive('index')
  assert.is((await load(archive, '-m', 'm1')).code, 0)
  const id = await findId('index:1')
  const storage = await openImageStorage(m1.dockerd.engine, new AbortController().signal)
  truncateSync((await storage.listLayers(id)).at(-1)?.index ?? '', 20)
  assert.is(await integrity.check(id, 'now'), undefined)
  assert.not.ok(integrity.isExportable(id))
  await createPod('index', 'index:1')
  await m1.waitForPod('index', isReady)
  assert.ok(await integrity.commit({ localIds: [id], supersededIds: [], begunMs: Date.now() }), 'nothing is removed')
  await deletePod('index')
  const listContainers = () => m1.dockerd.engine.docker.listContainers({ all: true })
  await until(async () => (await listContainers()).every(({ ImageID }) => ImageID !== id), { what: 'an unused image' })
  assert.is((await load(archive, '-m', 'm1')).code, 0)
  assert.ok(integrity.isExportable(id))
})

test("a load fails while a user's container holds the damaged layer", async () => {
  const { engine } = m1.dockerd
  const archive = buildArchive('held')
  assert.is((await load(archive, '-m', 'm1')).code, 0)
  const container = await engine.docker.createContainer({ name: 'mine', Image: 'held:1', Cmd: ['true'] })
  const file = findFile('held.txt')
  truncateSync(file)
  // Docker can then no longer inspect the image.
  if (store === 'overlay2') for (const name of ['link', 'lower']) truncateSync(join(dirname(file), '..', name))
  const { code, stderr } = await load(archive, '-m', 'm1')
  assert.is(code, 1)
  assert.match(stderr, 'docker rm -f mine')
  await container.remove()
  assert.equal(await load(archive, '-m', 'm1'), { code: 0, stdout: 'm1: loaded held:1\n', stderr: '' })
  assert.is(readFileSync(findFile('held.txt'), 'utf8'), 'held')
})

/** Empties a file of a layer's entry in overlay2's layerdb, and returns its path. */
async function emptyLayerRecord(image: string, position: number, file: string): Promise<string> {
  const storage = await openImageStorage(m1.dockerd.engine, new AbortController().signal)
  const index = (await storage.listLayers(await findId(image)))[position]?.index
  assert.ok(index, `${image} has the layer`)
  const path = join(dirname(index), file)
  truncateSync(path)
  return path
}

async function replacesCorruptRecords(): Promise<void> {
  const { loadedImages, dockerd } = m1
  await using registry = await startImageRegistry()
  const pulled = `${registry.host}/pulled:1`
  const callbacks = { loadedImages, onPulled: () => {}, recordEvent: () => {} }
  const ensure = (image: string) =>
    ensureImage(dockerd.engine, { name: 'c', image } as PodContainer, [], callbacks, new AbortController().signal)
  const pulledId = (await ensure(pulled)).id
  const archive = buildArchive('upper', 'config')
  assert.is((await load(archive, '-m', 'm1')).code, 0)
  assert.is((await load(buildArchive('lower'))).code, 0)
  const healthyId = await findId(BUSYBOX)

  const paths = [
    await emptyLayerRecord('upper:1', 1, 'cache-id'),
    await emptyLayerRecord('lower:1', 0, 'diff'),
    await emptyLayerRecord(pulled, 0, 'size'),
    await emptyLayerRecord(SANDBOX_IMAGE, 0, 'diff'),
  ]
  await loadedImages.integrity.prepare()
  for (const path of paths) assert.ok(existsSync(path), 'a record that Docker has loaded stays')
  truncateSync(join(dataRoot, 'image/overlay2/imagedb/content/sha256', toHex(await findId('config:1'))))
  await dockerd.stop()
  await dockerd.start()

  assert.is(await findId('upper:1'), '')
  await loadedImages.reclaim()
  assert.is((await load(archive, '-m', 'm1')).stderr, '')
  for (const image of ['upper:1', 'config:1']) assert.ok(await findId(image), `${image} is loaded again`)
  assert.is((await ensure(pulled)).id, pulledId)
  await createPod('lower', 'lower:1', 'test -s /lower.txt')
  await m1.waitForPod('lower', isReady)
  assert.is(await findId(BUSYBOX), healthyId)
  await deletePod('lower')
}
