// deadline: 90 s
/** Loaded images on two machines with their own Docker. */
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import * as assert from 'uvu/assert'
import { copyPulledImage } from '../../../controllers/drain/copy-image.ts'
import { createDrainPulls } from '../../../controllers/drain/pull-ahead.ts'
import { CronJob, LoadedImage, Machine, Namespace, Pod, Secret } from '../../../crds/index.ts'
import { ROLLBACK_IMAGES } from '../../../crds/keys/compose.ts'
import { HISTORY_SECRET } from '../../../crds/kubernetes/compose-labels.ts'
import { AGENT_FEATURES, IMAGE_PULLS } from '../../../crds/machine/agent-features.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { FleetImage } from '../../../lib/domain/images/listing.ts'
import { isRegistryOutage } from '../../../lib/domain/images/pulled-copies.ts'
import { recordName } from '../../../lib/domain/images/record-name.ts'
import { IMAGE_RECOVERY, toImageRecord } from '../../../lib/domain/images/recovery.ts'
import { requestPull } from '../../../lib/domain/images/request-pull.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { machineArchitecture } from '../../../node-agent/machine/facts.ts'
import { connectAsMachine } from '../../support/api/machine-client.ts'
import { type CommandResult, runCommand } from '../../support/clients/cli.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { log } from '../../support/log.ts'
import { buildImageArchive } from '../../support/pods/image-archive.ts'
import { type ImageRegistry, startImageRegistry } from '../../support/pods/image-registry.ts'
import { type ExtraMachine, isReady, type PodMachine, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('loaded images', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const IN_DEFAULT = { namespace: 'default' }
const FOREIGN = 's390x'
let m1: PodMachine
let m2: ExtraMachine
let registry: ImageRegistry

test.before(async () => {
  registry = await startImageRegistry('app:right')
  m1 = await startPodMachine({ network: 'shared', store: 'embedded' })
  m2 = await m1.addMachine('m2')
  const data = {
    '.dockerconfigjson': btoa(JSON.stringify({ auths: { [registry.host]: { auth: btoa('app:right') } } })),
  }
  await m1.admin.create(
    Secret,
    { metadata: { name: 'login' }, type: 'kubernetes.io/dockerconfigjson', data },
    IN_DEFAULT,
  )
})
test.after(async () => {
  await m2?.[Symbol.asyncDispose]()
  await m1?.[Symbol.asyncDispose]()
  await registry?.[Symbol.asyncDispose]()
})

const image = (...args: string[]): Promise<CommandResult> => runCommand(['image', ...args], m1.server)

function load(bytes: Buffer, ...flags: string[]): Promise<CommandResult> {
  return runCommand(['image', 'load', '-', ...flags], {
    kubeconfig: m1.server.kubeconfig,
    stdin: Readable.from([bytes]),
  })
}

/** The two machines share a network namespace, so the pods do without the pod network. */
function createPod(name: string, nodeName: string, reference: string, more: Partial<Pod['spec']> = {}): Promise<void> {
  const containers = [{ name: 'c', image: reference }] as Pod['spec']['containers']
  return m1.createPod(name, { nodeName, hostNetwork: true, terminationGracePeriodSeconds: 1, containers, ...more })
}

async function runningImageId(name: string): Promise<string | undefined> {
  const { status } = await m1.waitForPod(name, isReady)
  return /sha256:\w+/.exec(status?.containerStatuses?.[0]?.imageID ?? '')?.[0]
}

async function waitingMessage(name: string): Promise<string> {
  const read = ({ status }: Pod): string => status?.containerStatuses?.[0]?.state?.waiting?.message ?? ''
  return read(await m1.waitForPod(name, read))
}

async function deletePod(name: string): Promise<void> {
  await m1.admin.delete(Pod, name, IN_DEFAULT)
  await m1.waitForDeletion(name)
}

test('a machine copies :latest from one that has it, follows a rebuild, and removes the old build', async () => {
  const first = buildImageArchive('web:latest', '1', { fillerBytes: 6_000_000 })
  const second = buildImageArchive('web:latest', '2')
  assert.equal(await load(gzipSync(first.bytes), '-m', 'm1'), {
    code: 0,
    stdout: 'm1: loaded web:latest\n',
    stderr: '',
  })
  assert.is(await m2.dockerd.engine.image(first.id), undefined)
  await createPod('first', 'm2', 'web')
  assert.is(await runningImageId('first'), first.id)

  assert.match((await load(second.bytes, '-m', 'm1')).stderr, 'keep the previous build of web:latest')
  await createPod('second', 'm2', 'docker.io/library/web')
  assert.is(await runningImageId('second'), second.id)
  assert.is(await m1.dockerd.engine.image(first.id), undefined)
  assert.ok(await m2.dockerd.engine.image(first.id), 'a container still uses it')
  await deletePod('first')
  await m2.loadedImages.reclaim()
  assert.is(await m2.dockerd.engine.image(first.id), undefined)
  const items = JSON.parse((await image('list', '-o', 'json')).stdout)
  const { id, machines } = items.find(({ name }: { name: string }) => name === 'web:latest')
  assert.equal({ id, machines }, { id: second.id, machines: ['m1', 'm2'] })
})

test('a privately pulled image is not shared, and a machine cannot record a name', async () => {
  const reference = `${registry.host}/private:1`
  await createPod('owner', 'm1', reference, { imagePullSecrets: [{ name: 'login' }] })
  const id = (await runningImageId('owner')) ?? ''
  await createPod('stranger', 'm2', reference)
  assert.match(await waitingMessage('stranger'), /auth/)
  assert.match(await m1.loadedImages.export(id).then(() => 'exported', String), 'does not have')
  const { client } = await connectAsMachine(m1.server, 'm9')
  const spec = { reference: 'mine:1', id, sizeBytes: 0, loadedAt: new Date().toISOString() }
  const refusal = await client.create(LoadedImage, { metadata: { name: 'mine' }, spec }).catch((error) => error)
  await client.close()
  await m1.admin.delete(Machine, 'm9')
  assert.ok(isApiError(refusal, 403))
})

/** Why a drain of m1 keeps a pod of that image running after its first attempt on m2, or '' if the pod may leave. */
async function prepareDrain(reference: string, imagePullPolicy: string, names = AGENT_FEATURES): Promise<string> {
  const status = { agentVersion: '1', agentFeatures: { version: '1', names } }
  const findMachine = (name: string) => ({ metadata: { name }, status }) as Machine
  const spec = { nodeName: 'm1', containers: [{ name: 'c', image: reference, imagePullPolicy }] }
  const pod = { metadata: { name: 'drained', uid: 'u', ...IN_DEFAULT }, spec } as Pod
  let isFinished = false
  const pulls = createDrainPulls({
    client: m1.admin,
    clock: systemClock,
    log,
    findMachine,
    listDestinations: () => [findMachine('m2')],
    onFinished: () => {
      isFinished = true
    },
  })
  pulls.sync([pod])
  await until(() => isFinished, { what: 'the attempt', timeoutMs: 30_000 })
  return [...pulls.sync([pod]).values()].join()
}

test('a drain copies an image only in an outage of its registry, and for the namespace that could pull it', async () => {
  const own = await startImageRegistry('app:right')
  const reference = `${own.host}/app@${own.push('app')}`
  const logins = [{ username: 'app', password: 'right', serveraddress: own.host }]
  const { signal } = new AbortController()
  const pull = ({ loadedImages }: ExtraMachine, namespace: string) =>
    loadedImages.pull(
      { image: reference, policy: 'IfNotPresent', namespace, logins, isDryRun: false, onProgress: () => {} },
      signal,
    )
  const copy = (namespace: string, from: string, to: string) =>
    copyPulledImage(m1.admin, { namespace, image: reference, from, to }, signal)
  const { refusal: denial = '' } = await requestPull(
    m1.admin,
    { namespace: 'other', machine: 'm2', request: { image: reference, policy: 'IfNotPresent' } },
    signal,
  )
  assert.equal(await pull(m1, 'default'), {})
  const waitsWithoutCopy = /^m2 cannot pull its image: (?!.*the copy from)/s
  assert.match(await prepareDrain(reference, 'IfNotPresent'), waitsWithoutCopy)
  await own[Symbol.asyncDispose]()
  const { refusal: outage = '' } = await pull(m2, 'default')
  assert.equal(
    [denial !== '', isRegistryOutage(denial), isRegistryOutage(outage)],
    [true, false, true],
    denial + outage,
  )

  assert.match(await copy('other', 'm1', 'm2').then(() => 'copied', String), 'namespace other may pull')
  assert.match(await prepareDrain(reference, 'Always'), waitsWithoutCopy)
  assert.match(await prepareDrain(reference, 'IfNotPresent', [IMAGE_PULLS]), waitsWithoutCopy)
  assert.match(await prepareDrain(`${own.host}/absent:1`, 'IfNotPresent'), 'the copy from m1 failed too')
  assert.is(await prepareDrain(reference, 'IfNotPresent'), '')
  await createPod('copied', 'm2', reference)
  assert.ok(await runningImageId('copied'))
  assert.ok((await pull(m2, 'other')).refusal)
  await copy('default', 'm2', 'm1')
})

test("an image in use is removed only by force, and its name is then the registry's again", async () => {
  const reference = `${registry.host}/shadowed:1`
  const loaded = buildImageArchive(reference, 'local')
  const withLogin = { imagePullSecrets: [{ name: 'login' }] }
  assert.is((await load(loaded.bytes)).stdout, `m1: loaded ${reference}\nm2: loaded ${reference}\n`)
  await createPod('shadowing', 'm1', reference, withLogin)
  assert.is(await runningImageId('shadowing'), loaded.id)
  assert.match((await image('remove', reference)).stderr, 'in use by pod/default/shadowing')
  assert.is((await image('remove', reference, '--force')).stdout, `${reference} removed\n`)
  assert.is(await m2.dockerd.engine.image(loaded.id), undefined)
  await createPod('pulling', 'm1', reference, withLogin)
  assert.is.not(await runningImageId('pulling'), loaded.id)
  assert.is(await runningImageId('shadowing'), loaded.id)
})

test('a pod reports a lost image, and starts once it is loaded again while a machine is down', async () => {
  const { id, bytes } = buildImageArchive('lost:1', 'lost')
  const spec = {
    reference: 'lost:1',
    id,
    architecture: machineArchitecture(),
    sizeBytes: 0,
    loadedAt: new Date().toISOString(),
  }
  await m1.admin.create(LoadedImage, { metadata: { name: recordName(spec) }, spec })
  await createPod('lost', 'm2', 'lost:1')
  assert.match(await waitingMessage('lost'), 'docker save lost:1 | flotilla image load -')
  await m1.admin.create(Machine, { metadata: { name: 'down' } })
  await m1.admin.patch(Machine, 'down', {
    type: 'merge',
    subresource: 'status',
    body: { status: { loadedImages: [id] } },
  })
  const { code, stderr } = await load(bytes)
  await m1.admin.delete(Machine, 'down')
  assert.equal(
    { code, stderr },
    { code: 0, stderr: 'down: skipped: it is down, and copies the image when it needs it\n' },
  )
  assert.is(await runningImageId('lost'), id)
})

test('a wrong architecture is reported by the load and by the pod, and a truncated archive changes nothing', async () => {
  const { id, bytes } = buildImageArchive('foreign:1', 'foreign', { architecture: FOREIGN })
  assert.match((await load(bytes)).stderr, `foreign:1 is for the architecture ${FOREIGN}, but the machines are`)
  assert.match((await load(buildImageArchive('cut:1', 'cut').bytes.subarray(0, 3_000))).stderr, 'truncated')
  assert.not.match((await image('list')).stdout, /foreign|cut/)
  const spec = { reference: 'foreign:1', id, architecture: FOREIGN, sizeBytes: 0, loadedAt: new Date().toISOString() }
  await m1.admin.create(LoadedImage, { metadata: { name: 'foreign' }, spec })
  await createPod('foreign', 'm1', 'foreign:1')
  assert.match(await waitingMessage('foreign'), `was loaded for the architecture ${FOREIGN}, but m1 is`)
})

test('an old tag is kept while undo can restore it, and is then given up on a full disk', async () => {
  const builds = ['job:1', 'job:2', 'job:3'].map((name) => buildImageArchive(name, name))
  const namespace = { namespace: 'jobs' }
  const specFor = (reference: string) => ({
    schedule: '@yearly',
    jobTemplate: {
      spec: { template: { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: reference }] } } },
    },
  })
  const awaitUsages = (...expected: string[]) =>
    until(
      async () => {
        const { items } = await m1.admin.list(LoadedImage)
        const usages = builds.map(({ id }) => items.find(({ spec }) => spec.id === id)?.status?.usage)
        assert.equal(usages, expected)
        return true
      },
      { what: expected.join() },
    )
  const countStored = async (): Promise<number> => {
    await m1.loadedImages.reclaim()
    return (await Promise.all(builds.map(({ id }) => m1.dockerd.engine.image(id)))).filter(Boolean).length
  }
  for (const { bytes } of builds) await load(bytes, '-m', 'm1')
  await m1.admin.create(Namespace, { metadata: { name: 'jobs' } })
  await m1.admin.create(CronJob, { metadata: { name: 'job' }, spec: specFor('job:1') as never }, namespace)
  await m1.admin.patch(CronJob, 'job', { ...namespace, type: 'merge', body: { spec: specFor('job:2') } })
  await awaitUsages('Rollback', 'InUse', 'New')
  assert.match((await image('remove', 'job:1')).stderr, 'needed to roll back cronjob/jobs/job')
  assert.is(await countStored(), 3)

  // Twenty more revisions push the first one out of the history.
  for (let revision = 1; revision <= 20; revision++)
    await m1.admin.patch(CronJob, 'job', {
      ...namespace,
      type: 'merge',
      body: { spec: { startingDeadlineSeconds: 100 + revision } },
    })
  await awaitUsages('Obsolete', 'InUse', 'New')
  assert.is(await countStored(), 2)
  assert.is(await m1.dockerd.engine.image('job:1'), undefined)

  // The history of a Compose project also counts as a revision.
  const metadata = { name: HISTORY_SECRET, annotations: { [ROLLBACK_IMAGES]: 'other:1,job:3' } }
  await m1.admin.create(Secret, { metadata }, namespace)
  assert.match((await image('remove', 'job:3')).stderr, 'needed to roll back namespace/jobs')
})

test('a loaded image is provided while the API server is down', async () => {
  const { id, bytes } = buildImageArchive('offline:latest', 'offline')
  await load(bytes, '-m', 'm1')
  let resolvedId: string | undefined
  await m1.restartServer(async () => {
    resolvedId = (await m1.loadedImages.resolve('offline', () => {}))?.id
  })
  assert.is(resolvedId, id)
})

test('a restored server recovers later images from the machines, except removed and forged ones', async () => {
  const build = (name: string, version = '') => buildImageArchive(name, name + version)
  const [dropped, older, newer] = [build('dropped:1'), build('again:1', 'old'), build('again:1', 'new')]
  const [later, owned] = [build('later:1'), build('owned:1')]
  const findRecord = async (reference: string) => {
    const { items } = await m1.admin.list(LoadedImage, { fieldSelector: `spec.reference=${reference}` })
    return toImageRecord(items[0] as LoadedImage)
  }
  const listRecovered = async (): Promise<string[]> => {
    const items: FleetImage[] = JSON.parse((await image('list', '-o', 'json')).stdout)
    return items.filter(({ recovered }) => recovered).map(({ name }) => name)
  }
  const awaitRecovered = (...names: string[]) =>
    until(
      async () => {
        assert.is((await listRecovered()).join(), names.join())
        return true
      },
      { what: names.join() },
    )
  for (const { bytes } of [dropped, older]) await load(bytes)
  const droppedRecord = await findRecord('dropped:1')
  await image('remove', 'dropped:1')
  await image('remove', 'job:1')
  const file = join(tempDir(), 'backup')
  assert.is((await runCommand(['backup', file], m1.server)).code, 0)
  for (const { bytes } of [newer, later]) await load(bytes, '-m', 'm1')
  await m1.admin.create(Namespace, { metadata: { name: 'shop' } })
  assert.is((await load(owned.bytes, '-n', 'shop')).code, 0)
  const laterRecord = await findRecord('later:1')

  await m1.restartServer(async () => {
    const { code, stderr } = await runCommand(['restore', file, '--data-dir', m1.server.dataDir, '--force'], m1.server)
    assert.is(code, 0, stderr)
  })
  // Unlike an agent, the fixture reports its images only when they change.
  for (const [name, { loadedImages }] of Object.entries({ m1, m2 })) {
    const body = { status: { loadedImages: loadedImages.heldIds() } }
    await m1.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body })
  }
  const ownedName = 'flotilla.invalid/shop/owned:1'
  await awaitRecovered('again:1', ownedName, 'later:1')
  assert.match((await runCommand(['status', '--all'], m1.server)).stdout, /was restored: again:1, later:1/)
  const explained = await runCommand(['why', `loadedimage/${laterRecord.metadata.name}`], m1.server)
  assert.match(explained.stdout, 'ImagesRecovered', explained.stdout + explained.stderr)
  await createPod('again', 'm2', 'again:1')
  assert.is(await runningImageId('again'), newer.id)
  await awaitRecovered(ownedName, 'later:1')
  await m1.admin.create(Namespace, { metadata: { name: 'shop' } })
  assert.match((await image('list', '-n', 'shop')).stdout, /owned:1 .* Recovered/)
  assert.is((await image('remove', 'later:1')).stdout, 'later:1 removed\n')
  await until(async () => !(await m1.dockerd.engine.image(later.id)), { what: 'the removal' })

  // A machine that was off offers its records later.
  const offer = (body: typeof laterRecord, name = body.metadata.name) =>
    m1.admin.post(LoadedImage, name, { subresource: IMAGE_RECOVERY, body }).catch((error) => error)
  const forged = { ...laterRecord, spec: { ...laterRecord.spec, reference: 'postgres:18' } }
  const answers = [await offer(laterRecord), await offer(droppedRecord), await offer(forged, recordName(forged.spec))]
  assert.equal(
    [isApiError(answers[0], 409), isApiError(answers[1], 409), isApiError(answers[2], 422)],
    [true, true, true],
  )
})

test.run()
