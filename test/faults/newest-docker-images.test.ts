// deadline: 120 s
/** Loaded images between the containerd image store and the classic one, which give an image different IDs. */
import { truncateSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { AGENT_FEATURES, IMAGE_LAYERS } from '../../crds/machine/agent-features.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { computeDigest } from '../../lib/domain/images/archive.ts'
import { blobPath } from '../../lib/domain/images/oci-layout.ts'
import { readTar } from '../../lib/domain/images/tar.ts'
import { openImageStorage } from '../../node-agent/images/integrity/storage.ts'
import { machineArchitecture } from '../../node-agent/machine/facts.ts'
import { usesContainerdStore } from '../../node-agent/pods/docker-directories.ts'
import { runCommand } from '../support/clients/cli.ts'
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'
import { BUSYBOX } from '../support/pods/dockerd.ts'
import { buildImageArchive, packFiles } from '../support/pods/image-archive.ts'
import { type ExtraMachine, type PodMachine, startPodMachine } from '../support/pods/pod-machine.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

overlayPackages(NEWEST_DOCKER)
const test = suiteOf('loaded images in both image stores', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
let containerd: PodMachine
let classic: ExtraMachine

test.before(async () => {
  containerd = await startPodMachine({ options: ['--feature', 'containerd-snapshotter=true'] })
  classic = await containerd.addMachine('m2')
  assert.ok(usesContainerdStore(await containerd.dockerd.engine.docker.info()))
})
test.after(async () => {
  await classic?.[Symbol.asyncDispose]()
  await containerd?.[Symbol.asyncDispose]()
})

async function runImageCommand(args: readonly string[], input: Buffer = Buffer.alloc(0)): Promise<void> {
  const options = { kubeconfig: containerd.server.kubeconfig, stdin: Readable.from([input]) }
  const { code, stderr } = await runCommand(['image', ...args], options)
  assert.is(code, 0, stderr)
}

async function resolveId({ loadedImages }: ExtraMachine, name: string): Promise<string> {
  return (await loadedImages.resolve(name, () => {}))?.id ?? ''
}

test('each store copies from the other, and removes replaced and removed builds', async () => {
  const first = buildImageArchive('web:latest', '1')
  await runImageCommand(['load', '-', '-m', 'm1'], first.bytes)
  assert.is(await resolveId(classic, 'web'), first.id)
  const firstLocalId = await resolveId(containerd, 'web')

  await runImageCommand(['load', '-', '-m', 'm2'], buildImageArchive('web:latest', '2').bytes)
  const secondLocalId = await resolveId(containerd, 'web')
  const { engine } = containerd.dockerd
  assert.is.not(secondLocalId, firstLocalId)
  assert.is((await engine.image('web:latest'))?.id, secondLocalId)
  await until(async () => (await engine.image(firstLocalId)) === undefined, { what: 'the first build is removed' })

  await runImageCommand(['load', '-'], buildImageArchive('web:latest', '3').bytes)
  const thirdLocalId = await resolveId(containerd, 'web')
  assert.is.not(thirdLocalId, secondLocalId)
  await runImageCommand(['remove', 'web'])
  for (const id of [secondLocalId, thirdLocalId])
    await until(async () => (await engine.image(id)) === undefined, { what: `${id} is removed` })
})

test('an archive that the containerd store saved is loaded and copied', async () => {
  const saved = await buffer(await containerd.dockerd.engine.docker.getImage(BUSYBOX).get())
  await runImageCommand(['load', '-', '-m', 'm1'], saved)
  assert.equal([await resolveId(classic, BUSYBOX)], containerd.loadedImages.heldIds())
})

test('the image of a namespace keeps its owner when it is copied to the other store', async () => {
  const name = 'flotilla.invalid/default/own:1'
  await runImageCommand(['load', '-', '-n', 'default'], buildImageArchive('own:1', 'own').bytes)
  await classic.dockerd.engine.docker.getImage(name).remove()
  assert.is((await classic.loadedImages.resolve(name, () => {}))?.ownerNamespace, 'default')
})

/** Leaves nothing in Docker. The containerd store uses the digest as the ID. */
async function saveWithDigest(
  name: string,
  savedBy: 'name' | 'ID' = 'name',
): Promise<{ saved: Buffer; digest: string }> {
  const { engine } = containerd.dockerd
  await engine.load(Readable.from([buildImageArchive(name, name).bytes]), new AbortController().signal)
  const image = engine.docker.getImage(name)
  const { Id: digest } = await image.inspect()
  const saved = await buffer(await engine.docker.getImage(savedBy === 'ID' ? digest : name).get())
  await image.remove()
  return { saved, digest }
}

test('a pod finds a loaded image by the digest in its archive, and never another build', async () => {
  const { saved, digest } = await saveWithDigest('pinned:1')
  await runImageCommand(['load', '-'], saved)
  const image = `pinned:1@${digest}`
  await containerd.createPod('pinned', {
    hostNetwork: true,
    containers: [{ name: 'main', image, imagePullPolicy: 'Never' }],
  })
  const pod = await containerd.waitForPod('pinned', ({ status }) => status?.phase === 'Running')
  assert.is(pod.status?.containerStatuses?.[0]?.image, image)
  for (const machine of [containerd, classic]) {
    for (const name of [image, `docker.io/library/pinned@${digest}`, digest])
      assert.is(await resolveId(machine, name), await resolveId(machine, 'pinned:1'))
    assert.is(await resolveId(machine, `other@${digest}`), '')
  }
  assert.match(await runImageCommand(['remove', 'pinned:1']).then(() => 'removed', String), 'is in use by pod/')
  await runImageCommand(['load', '-'], buildImageArchive('pinned:1', 'next').bytes)
  for (const machine of [containerd, classic]) assert.is(await resolveId(machine, image), '')
})

/** Runs the image as a Unit would, without the agent. Resolves with the container's ID. */
async function runInDocker(image: string): Promise<string> {
  const { docker } = containerd.dockerd.engine
  const container = await docker.createContainer({ Image: image, HostConfig: { NetworkMode: 'none' } })
  await container.start()
  return container.id
}

for (const receiver of ['m1', 'm2'])
  test(`Docker runs an image by its digest after a load on ${receiver}, until it is removed`, async () => {
    const { engine } = containerd.dockerd
    const name = `unit-${receiver}`
    const { saved, digest } = await saveWithDigest(`${name}:1`)
    await runImageCommand(['load', '-', '-m', receiver], saved)
    if (receiver === 'm2') assert.ok(await resolveId(containerd, `${name}@${digest}`), 'the digest triggers a copy')
    for (const image of [`${name}@${digest}`, `${name}:1@${digest}`, digest])
      await engine.remove(await runInDocker(image))
    await runImageCommand(['remove', `${name}:1`])
    await until(async () => (await engine.image(digest)) === undefined, { what: 'the digest is removed' })
  })

/** Like a pulled image, whose index also lists a platform that the archive lacks. */
async function saveWithIndex(name: string): Promise<{ saved: Buffer; digest: string }> {
  const files: Record<string, Buffer> = {}
  for await (const entry of readTar(Readable.from([(await saveWithDigest(name)).saved])))
    if (entry.type === 'file') files[entry.name] = await buffer(entry.content)
  const [{ annotations, ...own }] = JSON.parse(String(files['index.json'])).manifests
  const mediaType = 'application/vnd.oci.image.index.v1+json'
  const toIndex = (...manifests: object[]): Buffer =>
    Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType, manifests }))
  const index = toIndex(
    { ...own, digest: `sha256:${'0'.repeat(64)}`, platform: { os: 'linux', architecture: 's390x' } },
    { ...own, platform: { os: 'linux', architecture: machineArchitecture() } },
  )
  const digest = computeDigest(index)
  const root = toIndex({ mediaType, digest, size: index.length, annotations })
  return { saved: packFiles({ ...files, [blobPath(digest)]: index, 'index.json': root }), digest }
}

test('Docker runs an image by the digest of its index, also after a repair', async () => {
  const { engine } = containerd.dockerd
  const { saved, digest } = await saveWithIndex('indexed:1')
  const image = `indexed@${digest}`
  await runImageCommand(['load', '-'], saved)
  await engine.remove(await runInDocker(image))

  const storage = await openImageStorage(engine, new AbortController().signal)
  const findTopLayer = async (): Promise<string | undefined> => (await storage.listLayers(digest)).at(-1)?.directory
  const damaged = await findTopLayer()
  assert.ok(damaged)
  truncateSync(join(damaged, 'build'))
  assert.ok(await containerd.loadedImages.resolve(image, () => {}, 'now'))
  assert.is.not(await findTopLayer(), damaged)
  await engine.remove(await runInDocker(image))
})

test('Docker itself keeps the digest of an image without a name, and under an older agent', async () => {
  const { engine } = containerd.dockerd
  const unnamed = await saveWithDigest('unnamed:1', 'ID')
  await runImageCommand(['load', '-'], unnamed.saved)
  assert.ok(await engine.image(unnamed.digest))

  const status = { agentFeatures: { names: AGENT_FEATURES.filter((name) => name !== IMAGE_LAYERS) } }
  await containerd.admin.patch(Machine, 'm1', { type: 'merge', body: { status }, subresource: 'status' })
  const { saved, digest } = await saveWithDigest('legacy:1')
  await runImageCommand(['load', '-'], saved)
  assert.ok(await engine.image(`legacy:1@${digest}`))
})

test.run()
