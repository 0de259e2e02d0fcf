/** The images of a namespace, as its tenant loads, runs and removes them. */
import { createHash } from 'node:crypto'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import * as assert from 'uvu/assert'
import { CronJob, LoadedImage, Machine, Namespace, type Pod, Unit } from '../../crds/index.ts'
import type { FleetImage } from '../../lib/domain/images/listing.ts'
import { machineArchitecture } from '../../node-agent/machine/facts.ts'
import { createTenant, createUser, type TestUser } from '../support/auth/team.ts'
import { type CommandResult, runCommand } from '../support/clients/cli.ts'
import { writeImageArchive } from '../support/compose/image-archive.ts'
import { BUSYBOX, type DockerdOptions } from '../support/pods/dockerd.ts'
import { buildImageArchive, packFiles } from '../support/pods/image-archive.ts'
import { isReady, type PodMachine, startPodMachine } from '../support/pods/pod-machine.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('the images of a namespace', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const ONE_MEGABYTE = { fillerBytes: 1_000_000 }
let m1: PodMachine

export function runNamespaceImagesSuite(options: DockerdOptions = {}): void {
  test.before(async () => {
    m1 = await startPodMachine(options)
  })
  test.after(async () => await m1?.[Symbol.asyncDispose]())
  test.run()
}

function image(tenant: TestUser, ...args: string[]): Promise<CommandResult> {
  return runCommand(['image', ...args, '-n', tenant.name], tenant)
}

function load({ name, kubeconfig }: TestUser, bytes: Buffer, flags = ['-n', name]): Promise<CommandResult> {
  return runCommand(['image', 'load', '-', ...flags], { kubeconfig, stdin: Readable.from([bytes]) })
}

function loadFleetWide(bytes: Buffer): Promise<CommandResult> {
  return load({ name: 'admin', kubeconfig: m1.server.kubeconfig }, bytes, [])
}

async function succeeds(command: Promise<CommandResult>): Promise<CommandResult> {
  const result = await command
  assert.is(result.code, 0, result.stderr)
  return result
}

async function fails(command: Promise<CommandResult>, message: string): Promise<void> {
  const { code, stderr } = await command
  assert.equal([code, stderr.includes(message)], [1, true], stderr)
}

async function listNames(tenant: TestUser): Promise<string[]> {
  const images: FleetImage[] = JSON.parse((await succeeds(image(tenant, 'list', '-o', 'json'))).stdout)
  return images.map(({ name }) => name.replace(`flotilla.invalid/${tenant.name}/`, ''))
}

/** The tenant's names in the machine's Docker. */
async function listTags({ name }: TestUser): Promise<string[]> {
  const prefix = `flotilla.invalid/${name}/`
  const tags = (await m1.dockerd.engine.docker.listImages()).flatMap(({ RepoTags }) => RepoTags ?? [])
  return tags.flatMap((tag) => (tag.startsWith(prefix) ? tag.slice(prefix.length) : [])).toSorted()
}

async function findLocalId(name: string): Promise<string> {
  return (await m1.dockerd.engine.image(name))?.id ?? ''
}

function awaitRemoval(id: string): Promise<unknown> {
  return until(async () => (await findLocalId(id)) === '', { what: `Docker to remove ${id}` })
}

function limit({ name }: TestUser, annotations: Record<string, string>): Promise<unknown> {
  return m1.admin.patch(Namespace, name, { type: 'merge', body: { metadata: { annotations } } })
}

function podSpec(reference: string): Pod['spec'] {
  const containers = [{ name: 'c', image: reference, imagePullPolicy: 'Never' }]
  return { nodeName: 'm1', restartPolicy: 'Never', terminationGracePeriodSeconds: 1, containers } as Pod['spec']
}

test('the same archive gives each owner its own image, which goes with its namespace', async () => {
  const [red, blue] = [await createTenant(m1.server, 'red'), await createTenant(m1.server, 'blue')]
  const { bytes } = buildImageArchive('web:1', 'same')
  await succeeds(loadFleetWide(bytes))
  const sharedId = await findLocalId('web:1')
  assert.is((await succeeds(load(red, gzipSync(bytes)))).stdout, 'm1: loaded flotilla.invalid/red/web:1\n')
  await succeeds(load(blue, bytes))
  assert.equal(await listNames(red), ['web:1'])
  const redId = await findLocalId('flotilla.invalid/red/web:1')
  const blueId = await findLocalId('flotilla.invalid/blue/web:1')

  await fails(load(red, bytes, []), 'pass -n NAMESPACE')
  await fails(load(red, bytes, ['-n', 'blue']), 'create namespaces/images')
  await fails(image({ ...red, name: 'blue' }, 'list'), 'Forbidden')
  await fails(image({ ...red, name: 'blue' }, 'remove', 'web:1'), 'Forbidden')
  await fails(image(red, 'remove', 'flotilla.invalid/blue/web:1'), 'no loaded image')

  await succeeds(image(red, 'remove', 'web:1'))
  await awaitRemoval(redId)
  assert.is(await findLocalId(blueId), blueId)
  await m1.admin.delete(Namespace, 'blue')
  await awaitRemoval(blueId)
  assert.is(await findLocalId('web:1'), sharedId)
})

test('only the pods of the namespace run its image', async () => {
  const owner = await createUser(m1.server, 'default', { role: 'edit', namespace: 'default' })
  const other = await createTenant(m1.server, 'other')
  for (const tenant of [owner, other]) await succeeds(load(tenant, buildImageArchive('app:1', 'app').bytes))
  await m1.createPod('own', podSpec('flotilla.invalid/default/app:1'))
  await m1.waitForPod('own', isReady)
  await fails(image(owner, 'remove', 'app:1'), 'in use by pod/default/own')
  await succeeds(image(owner, 'remove', 'app:1', '--force'))

  const name = 'flotilla.invalid/other/app:1'
  const id = await findLocalId(name)
  for (const spelling of [name, `docker.io/${name}`, `${name}@${id}`])
    assert.match(await m1.createPod('named', podSpec(spelling)).then(() => 'created', String), 'another namespace')
  for (const [index, spelling] of [id, id.slice(7, 13)].entries()) {
    await m1.createPod(`id-${index}`, podSpec(spelling))
    const isRefused = ({ status }: Pod) =>
      status?.containerStatuses?.[0]?.state?.waiting?.reason === 'ErrImageNeverPull'
    await m1.waitForPod(`id-${index}`, isRefused)
  }
})

test('an archive of "docker save" is loaded without its own tag', async () => {
  const tenant = await createTenant(m1.server, 'saved')
  const idBefore = await findLocalId(BUSYBOX)
  await succeeds(load(tenant, await buffer(await m1.dockerd.engine.docker.getImage(BUSYBOX).get())))
  assert.equal(await listNames(tenant), [BUSYBOX])
  assert.is(await findLocalId(BUSYBOX), idBefore)
})

test('an archive that Docker loads only in part leaves no image that escapes the limits', async () => {
  const tenant = await createTenant(m1.server, 'broken')
  const undecodable = writeImageArchive([{ name: 'undecodable:1', files: {}, config: { Cmd: 5 } }])
  await fails(image(tenant, 'load', undecodable.path), 'no valid configuration')

  const content = Buffer.from('1')
  const layers = { good: packFiles({ file: content }), bad: packFiles({ file: content, 'file/below': content }) }
  const files: Record<string, Buffer> = { ...layers }
  for (const [name, layer] of Object.entries(layers)) {
    const rootfs = { type: 'layers', diff_ids: [`sha256:${createHash('sha256').update(layer).digest('hex')}`] }
    files[`${name}.json`] = Buffer.from(JSON.stringify({ architecture: machineArchitecture(), os: 'linux', rootfs }))
  }
  const manifest = Object.keys(layers).map((name) => ({
    Config: `${name}.json`,
    RepoTags: [`${name}:1`],
    Layers: [name],
  }))
  const { stdout, stderr } = await load(
    tenant,
    packFiles({ ...files, 'manifest.json': Buffer.from(JSON.stringify(manifest)) }),
  )
  // The containerd store accepts an image that it cannot unpack.
  assert.match(stdout + stderr, /m1: loaded|not a directory/, stderr)
  assert.equal(await listTags(tenant), await listNames(tenant))
})

test('the limits hold for concurrent loads, until an administrator raises them', async () => {
  const tenant = await createTenant(m1.server, 'limited')
  await limit(tenant, { 'flotilla.dev/max-image-size': '2M', 'flotilla.dev/max-image-storage': '2500k' })
  const large = buildImageArchive('large:1', 'large', { fillerBytes: 20_000_000 }).bytes
  await fails(load(tenant, large), 'flotilla.dev/max-image-size')
  const archives = ['a', 'b', 'c'].map((name) => buildImageArchive(`${name}:1`, name, ONE_MEGABYTE))
  const results = await Promise.all(archives.map(({ bytes }) => load(tenant, bytes)))
  assert.equal(results.map(({ code }) => code).toSorted(), [0, 0, 1])
  assert.is((await listTags(tenant)).length, 2)
  await limit(tenant, { 'flotilla.dev/max-image-size': '1G', 'flotilla.dev/max-image-storage': '1G' })
  await succeeds(load(tenant, large))
})

test('the oldest build makes room for a new one', async () => {
  const tenant = await createTenant(m1.server, 'ci')
  await limit(tenant, { 'flotilla.dev/max-image-storage': '2500k' })
  const loadBuild = (tag: string) => succeeds(load(tenant, buildImageArchive(`job:${tag}`, tag, ONE_MEGABYTE).bytes))
  for (const tag of ['1', '2']) {
    await loadBuild(tag)
    const jobTemplate = { spec: { template: { spec: podSpec(`flotilla.invalid/ci/job:${tag}`) } } }
    const { apiVersion, kind } = CronJob
    const manifest = { apiVersion, kind, metadata: { name: 'job' }, spec: { schedule: '@yearly', jobTemplate } }
    await succeeds(runCommand(['apply', '-f', '-'], { ...tenant, stdin: JSON.stringify(manifest) }))
  }
  assert.match((await loadBuild('3')).stderr, 'a rollback cannot use them: flotilla.invalid/ci/job:1')
  assert.equal(await listNames(tenant), ['job:2', 'job:3'])
})

test('a build of release 0.4.0 stays shared, and the tenant cannot change what a Unit runs', async () => {
  const tenant = await createTenant(m1.server, 'legacy')
  const name = 'flotilla.invalid/legacy/web:0123456789abcdef'
  await succeeds(loadFleetWide(buildImageArchive(name, 'old').bytes))
  const id = await findLocalId(name)
  assert.equal(await listNames(tenant), ['web:0123456789abcdef'])
  const content = `[Service]\nExecStart=/usr/bin/docker run ${name}\n`
  await m1.admin.create(Unit, { metadata: { name: 'private.service' }, spec: { content } })
  await fails(load(tenant, buildImageArchive(name, 'new').bytes), 'in use outside the namespace')
  await fails(image(tenant, 'remove', name, '--force'), 'needed outside the namespace')
  assert.is(await findLocalId(name), id)
  await m1.createPod('borrower', podSpec(name))
  await m1.waitForPod('borrower', isReady)
  const isReported = ({ status }: LoadedImage) => status?.usedBy.includes('unit/private.service')
  await until(async () => (await m1.admin.list(LoadedImage)).items.some(isReported), { what: 'the usage' })
  assert.not.match((await image(tenant, 'list')).stdout, /private|borrower/)
})

test('a machine that does not respond is skipped', async () => {
  const tenant = await createTenant(m1.server, 'partial')
  // The certificate at this address is that of m1, so the connection fails.
  const { agent, conditions } = (await m1.admin.get(Machine, 'm1')).status ?? {}
  await m1.admin.create(Machine, { metadata: { name: 'm2' } })
  await m1.admin.patch(Machine, 'm2', { type: 'merge', subresource: 'status', body: { status: { agent, conditions } } })
  const { stdout, stderr } = await succeeds(load(tenant, buildImageArchive('web:1', 'partial').bytes))
  assert.match(stdout, 'm1: loaded')
  assert.match(stderr, 'm2: skipped')
})
