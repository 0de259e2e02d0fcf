// deadline: 120 s
/** How a tenant's applies pin and pull images, with a real agent, Docker and registry. No controller creates pods. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import * as assert from 'uvu/assert'
import { Machine, Pod, Secret, ServiceAccount } from '../../../crds/index.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { createImageCleaner } from '../../../node-agent/pods/image-cleaner.ts'
import { receiveClaim } from '../../../node-agent/volume-transfers/receive-claim.ts'
import type { Work } from '../../../node-agent/volume-transfers/work.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { USER_DOCKER_REQUIREMENTS } from '../../support/compose/compose.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { buildImageArchive } from '../../support/pods/image-archive.ts'
import { type ImageRegistry, startImageRegistry } from '../../support/pods/image-registry.ts'
import { isReady, type PodMachine, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { createTenantProject, type DeployedProject } from './deployed-project.ts'

const HAS_CONTAINERD_STORE = process.env.FLOTILLA_TEST_IMAGE_STORE === 'containerd'

moveToOwnNetwork()
const test = suiteOf('the pulled images of a Compose project', { needs: USER_DOCKER_REQUIREMENTS })
let machine: PodMachine
let registry: ImageRegistry

test.before(async () => {
  registry = await startImageRegistry()
  const options = HAS_CONTAINERD_STORE ? ['--feature', 'containerd-snapshotter=true'] : []
  machine = await startPodMachine({ network: 'shared', options })
  await reportStatus({ allocatable: { pods: '100' } })
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
  await registry?.[Symbol.asyncDispose]()
})

async function reportStatus(status: object): Promise<void> {
  await machine.admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body: { status } })
}

async function listImages(project: DeployedProject): Promise<string[]> {
  return (await project.list('deployments')).map(({ spec }) => spec.template.spec.containers[0].image)
}

/** Runs a pod of the project's only Deployment, as its controllers would. */
async function startPod(project: DeployedProject): Promise<void> {
  const [{ metadata, spec }] = await project.list('deployments')
  const { name, namespace, uid } = metadata
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: `${name}-1`, uid, controller: true }]
  const pod = {
    metadata: { ...spec.template.metadata, name, ownerReferences },
    spec: { ...spec.template.spec, nodeName: 'm1' },
  }
  await machine.admin.create(Pod, pod, { namespace })
  await until(async () => (await project.pods(name)).some(isReady), { what: 'the pod', timeoutMs: 60_000 })
}

test('a tag keeps its digest for new services, after a delete, and without its registry', async () => {
  await using own = await startImageRegistry()
  const project = await createTenantProject(machine.server, 'kept')
  const image = `${own.host}/kept:1`
  const pinned = `${image}@${own.push('kept')}`
  project.write({ web: { image } })
  assert.match((await project.apply(0, '--dry-run -o json')).stdout, pinned)
  assert.is(await machine.dockerd.engine.image(pinned), undefined)
  await project.apply(0)
  assert.ok(await machine.dockerd.engine.image(pinned))
  assert.is(await machine.dockerd.engine.image(image), undefined)
  assert.match(String((await machine.admin.get(Machine, 'm1')).status?.preparedTemplates), 'kept/')
  const { dockerd, dataDir, loadedImages } = machine
  const cleaner = createImageCleaner(dockerd.engine, dataDir, pino({ level: 'silent' }), loadedImages)
  assert.equal(await cleaner.clean(0, Number.EPSILON), [])

  await own[Symbol.asyncDispose]()
  assert.match((await project.flotilla(`delete -f ${project.directory}/compose.yaml --wait=false`)).stderr, 'digests')
  project.write({ api: { image }, worker: { image } })
  await project.apply(0)
  assert.equal(new Set(await listImages(project)), new Set([pinned]))
})

test('a pull policy and --pull renew the digest when it is due', async () => {
  const project = await createTenantProject(machine.server, 'renewed')
  const image = `${registry.host}/renewed:1`
  const deploy = async (policy: string, flags = ''): Promise<string | undefined> => {
    project.write({ web: { image, pull_policy: policy } })
    await project.apply(0, flags)
    return (await listImages(project))[0]?.split('@')[1]
  }
  const first = registry.push('renewed')
  assert.is(await deploy('daily'), first)
  const second = registry.push('renewed')
  assert.is(await deploy('daily'), first)
  assert.is(await deploy('always', '--pull never'), first)
  assert.is(await deploy('always'), second)
  const third = registry.push('renewed')
  assert.is(await deploy('missing', '--pull always'), third)
})

test('a revert and a rollback take back renewed digests, and --volumes deletes them', async () => {
  const project = await createTenantProject(machine.server, 'reverted')
  const image = `${registry.host}/reverted:1`
  const readRecords = async (): Promise<string> => JSON.stringify(await project.list('configmaps'))
  const first = registry.push('reverted')
  project.write({ db: { image }, web: { image } })
  await project.apply(0)
  const rejected = registry.push('reverted')
  // No controller starts db, so the applies fail before they reach web.
  project.write({ db: { image }, web: { image, depends_on: ['db'] } })
  assert.match((await project.apply(1, '--pull always --atomic --timeout 1s')).stderr, 'was reverted')
  assert.not.match(await readRecords(), rejected)
  await project.apply(1, '--pull always --timeout 1s')
  assert.match(await readRecords(), rejected)
  await project.flotilla('compose -p reverted rollback --wait-timeout 1')
  assert.not.match(await readRecords(), rejected)

  await project.delete(0, '--wait=false')
  assert.match(await readRecords(), first)
  await project.delete(0, '--wait=false --volumes')
  assert.not.match(await readRecords(), first)
})

test('images that cannot be pulled or run are all reported, and change nothing', async () => {
  const project = await createTenantProject(machine.server, 'refused')
  registry.push('foreign', 'wasm')
  project.write({
    typo: { image: `${registry.host}/missing:1` },
    foreign: { image: `${registry.host}/foreign:1` },
    absent: { image: `${registry.host}/absent:1`, pull_policy: 'never' },
  })
  const { stderr } = await project.apply(1)
  for (const text of ['service typo: m1 cannot pull', 'architecture wasm', '"never"']) assert.match(stderr, text)
  assert.equal(await project.names('deployments,services'), [])
})

test('an image with several platforms is pinned to its index', async () => {
  const project = await createTenantProject(machine.server, 'index')
  const image = `${registry.host}/index:1`
  const digest = registry.pushIndex('index', ['wasm', 'arm64', 'amd64'])
  project.write({ web: { image } })
  await project.apply(0)
  assert.equal(await listImages(project), [`${image}@${digest}`])
})

test('a service is left alone if its only machine is unreachable or low on disk space', async () => {
  const project = await createTenantProject(machine.server, 'unavailable')
  const image = `${registry.host}/unavailable:1`
  project.write({ web: { image } })
  await project.apply(0)
  const before = await project.list('deployments')
  project.write({ web: { image, command: 'changed' } })
  const { agent, conditions = [] } = (await machine.admin.get(Machine, 'm1')).status ?? {}
  try {
    await reportStatus({ agent: null })
    assert.match((await project.apply(1)).stderr, 'service web: m1 is unavailable to pull')
    await reportStatus({ agent, conditions: [...conditions, { ...conditions[0], type: 'DiskPressure' }] })
    const pull = await runCommand(['compose', '-f', join(project.directory, 'compose.yaml'), 'pull'], machine.server)
    assert.match(pull.stderr, 'low on disk space')
  } finally {
    await reportStatus({ agent, conditions })
  }
  assert.equal(await project.list('deployments'), before)
})

test('Ctrl-C stops the wait for a registry, and releases the project', async () => {
  const project = await createTenantProject(machine.server, 'interrupted')
  project.write({ web: { image: `${registry.host}/silent:1` } })
  const apply = project.startApply()
  await apply.waitForOutput(/resolving/, { timeoutMs: 30_000 })
  assert.is.not((await apply.interrupt()).code, 0)
  assert.equal(await project.names('deployments'), [])
  project.write({ web: { image: BUSYBOX } })
  await project.apply(0)
})

test("a move fails in its first phase if the target cannot pull a running service's image", async () => {
  const { admin: client, dataDir, loadedImages } = machine
  const scope = { namespace: 'default' }
  const ofStatus = { ...scope, type: 'merge', subresource: 'status' } as const
  const spec = {
    containers: [{ name: 'db', image: `${registry.host}/missing:1` }],
    volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }],
  } as Pod['spec']
  await client.create(Pod, { metadata: { name: 'db', labels: { [MANAGED_BY_LABEL]: MANAGED_BY } }, spec }, scope)
  await client.patch(Pod, 'db', { ...ofStatus, body: { status: { phase: 'Running' } } })
  await client.create(VolumeTransfer, { metadata: { name: 'move' }, spec: { claimName: 'data' } }, scope)
  const status = { phase: 'Copying', sourceMachine: 'm2', machineName: 'm1' }
  const transfer = await client.patch(VolumeTransfer, 'move', { ...ofStatus, body: { status } })
  const work: Partial<Work> = { client, dataDir, loadedImages, transfer, signal: new AbortController().signal }
  assert.match(String(await receiveClaim(work as Work).catch(String)), `cannot pull ${registry.host}/missing:1`)
})

test('an image that was loaded, or imported on the machine, runs by its name', async () => {
  const project = await createTenantProject(machine.server, 'named')
  const image = `${registry.host}/named:1`
  project.write({ imported: { image: BUSYBOX }, loaded: { image } })
  await project.apply(0)
  const archive = join(project.directory, 'image.tar')
  await writeFile(archive, buildImageArchive(image, 'local').bytes)
  assert.is((await runCommand(['image', 'load', archive], machine.server)).code, 0)
  await project.apply(0)
  assert.equal(await listImages(project), [BUSYBOX, image])
})

test('a service without a digest is pinned to the image that it runs, which stays private', async () => {
  await using guarded = await startImageRegistry('app:right')
  const project = await createTenantProject(machine.server, 'owner')
  const scope = { namespace: 'owner' }
  const data = { '.dockerconfigjson': btoa(JSON.stringify({ auths: { [guarded.host]: { auth: btoa('app:right') } } })) }
  await machine.admin.create(
    Secret,
    { metadata: { name: 'login' }, type: 'kubernetes.io/dockerconfigjson', data },
    scope,
  )
  const body = { imagePullSecrets: [{ name: 'login' }] }
  await until(() => machine.admin.patch(ServiceAccount, 'default', { ...scope, type: 'merge', body }), {
    what: 'the account',
  })
  const image = `${guarded.host}/private:1`
  const running = guarded.push('private')
  project.write({ db: { image } })
  await reportStatus({ agentVersion: '0.4.0' })
  assert.match((await project.apply(0)).stderr, 'too old to pin tags')
  await reportStatus({ agentVersion: 'test' })
  await startPod(project)

  const stranger = await createTenantProject(machine.server, 'stranger')
  stranger.write({ db: { image } })
  assert.match((await stranger.apply(1)).stderr, /cannot pull.*auth/)

  const newer = guarded.push('private')
  const login = { serveraddress: guarded.host, username: 'app', password: 'right' }
  await machine.dockerd.engine.pull(image, login, new AbortController().signal)
  await project.apply(0)
  assert.equal(await listImages(project), [`${image}@${running}`])
  await project.apply(0, '--pull always')
  assert.equal(await listImages(project), [`${image}@${newer}`])
})

test.run()
