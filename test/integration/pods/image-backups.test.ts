// extended, deadline: 300 s
/** Loaded images on their way between Docker and a restic repository. */
import { randomBytes } from 'node:crypto'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { Readable, type Writable } from 'node:stream'
import * as assert from 'uvu/assert'
import { createBackups } from '../../../controllers/backups/index.ts'
import { IMAGE_OWNER_LABEL } from '../../../crds/image/loaded-image.ts'
import {
  BackupRepository,
  CronJob,
  DataCopy,
  LoadedImage,
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  Unit,
} from '../../../crds/index.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { IMAGE_FILE, IMAGE_TRIGGER } from '../../../lib/domain/restic/images.ts'
import { loadRepository, type Repository } from '../../../lib/domain/restic/repository.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { listSnapshots, type Snapshot, tagOptions } from '../../../lib/domain/restic/snapshots.ts'
import { readImageId } from '../../../node-agent/images/local-store.ts'
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { log } from '../../support/log.ts'
import { buildImageArchive } from '../../support/pods/image-archive.ts'
import { isReady, type PodMachine, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('backups of loaded images', {
  needs: ['root', 'docker', 'namespaces', 'iproute2', 'restic', 'rclone'],
})
const step = scenario(test)
const SLOW = { timeoutMs: 90_000, everyMs: 500 }
const NAME = 'web:0123456789abcdef'
const REFERENCE = `flotilla.invalid/default/${NAME}`
const FILLER_BYTES = 32_000_000
const stopping = new AbortController()
const { signal } = stopping
let m1: PodMachine
let directory: string
let storage: Storage
let repository: Repository
let controllers: Promise<void>
let id: string

/** Only those of backups, because the fixture's machine sends no heartbeats. */
function startControllers(): Promise<void> {
  const client = m1.admin
  const kinds = {
    copies: DataCopy,
    machines: Machine,
    units: Unit,
    pods: Pod,
    claims: PersistentVolumeClaim,
    volumes: PersistentVolume,
  }
  const caches = Object.fromEntries(
    Object.entries(kinds).map(([name, kind]) => [name, createInformer({ client, kind, log })]),
  )
  const backups = createBackups({ ...caches, client, log, events: { record: () => {} } } as never)
  return group('controllers', [...Object.values(caches), backups]).start(signal)
}

async function flotilla(line: string): Promise<string> {
  const { stdout, stderr } = await runCommand(line.split(' '), m1.server)
  return stdout + stderr
}

function awaitOutput(line: string, pattern: RegExp): Promise<string> {
  const read = async (): Promise<string> => {
    const output = await flotilla(line)
    assert.match(output, pattern, output)
    return output
  }
  return until(read, { what: `${pattern} from "${line}"`, ...SLOW })
}

async function load(bytes: Buffer, ...flags: string[]): Promise<void> {
  const options = { kubeconfig: m1.server.kubeconfig, stdin: Readable.from([bytes]) }
  const { code, stderr } = await runCommand(['image', 'load', '-', ...flags], options)
  assert.is(code, 0, stderr)
}

async function createCronJob(name: string, image: string): Promise<void> {
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image }] } }
  const spec = { schedule: '@yearly', suspend: true, jobTemplate: { spec: { template } } }
  await m1.admin.create(CronJob, { metadata: { name, namespace: 'default' }, spec: spec as never })
}

async function listImageSnapshots(): Promise<Snapshot[]> {
  return (await listSnapshots(repository, { signal })).filter(({ image }) => image)
}

async function patchRepository(spec: Partial<BackupRepository['spec']>): Promise<void> {
  await m1.admin.patch(BackupRepository, 'default', { type: 'merge', body: { spec } })
}

async function awaitSnapshotID(snapshotID: string | undefined): Promise<void> {
  const isRecorded = async (): Promise<boolean> =>
    (await m1.admin.list(LoadedImage)).items.some(({ status }) => status?.backup?.snapshotID === snapshotID)
  await until(isRecorded, { what: `the snapshot ${snapshotID}`, ...SLOW })
}

test.before(async () => {
  directory = tempDir()
  storage = await startRestServer('127.0.0.1', directory)
  const usesContainerd = process.env.FLOTILLA_TEST_IMAGE_STORE === 'containerd'
  const options = usesContainerd ? ['--feature', 'containerd-snapshotter=true'] : []
  m1 = await startPodMachine({ network: 'shared', store: 'embedded', options })
  controllers = startControllers()
  await flotilla(`backups enable ${storage.flags.join(' ')}`)
  repository = await loadRepository(m1.admin, signal)
})
test.after(async () => {
  stopping.abort()
  await controllers
  await m1?.[Symbol.asyncDispose]()
  await storage?.[Symbol.asyncDispose]()
})

step('the images that workloads use are uploaded once, and share their data', async () => {
  const content = randomBytes(FILLER_BYTES * 0.75).toString('base64')
  await load(buildImageArchive(NAME, content, { fillerBytes: FILLER_BYTES }).bytes, '-n', 'default')
  await load(buildImageArchive('twin:1', content, { fillerBytes: FILLER_BYTES }).bytes)
  await load(buildImageArchive('unused:1', 'unused').bytes)
  await createCronJob('web', REFERENCE)
  await createCronJob('twin', 'twin:1')
  await awaitOutput('image list -n default', /web:.* ago$/m)
  await awaitOutput('image list', /^twin:1 .* ago$/m)
  const snapshots = await listImageSnapshots()
  assert.equal(snapshots.map(({ imageName }) => imageName).toSorted(), [REFERENCE, 'twin:1'])
  id = snapshots.find(({ imageName }) => imageName === REFERENCE)?.image ?? ''
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  const storedBytes = files.reduce((sum, file) => sum + statSync(join(directory, file)).size, 0)
  assert.ok(storedBytes < 1.4 * FILLER_BYTES, `${storedBytes} bytes`)
})

step('a backup of the server follows', async () => {
  const hasFollowed = async (): Promise<boolean> =>
    (await listSnapshots(repository, { signal })).some(({ trigger }) => trigger === IMAGE_TRIGGER)
  await until(hasFollowed, { what: "the server's backup", ...SLOW })
})

step('a failing upload is a problem until it succeeds', async () => {
  await patchRepository({ url: `${storage.url}-absent` })
  await createCronJob('late', 'unused:1')
  await awaitOutput('status', /has not received a loaded image/)
  await flotilla(`backups enable ${storage.flags.join(' ')}`)
  await awaitOutput('image list', /^unused:1 .* ago$/m)
  await awaitOutput('status', /^(?![\s\S]*loaded image)/)
  assert.is((await listImageSnapshots()).length, 3)
})

step('a snapshot with another image is not loaded, and "why" names the next steps', async () => {
  const other = buildImageArchive(REFERENCE, 'other')
  const feed = async (input: Writable): Promise<void> => void input.write(other.bytes)
  const args = ['backup', '--stdin', '--stdin-filename', IMAGE_FILE, ...tagOptions({ image: id })]
  await restic(repository, args, { feed, signal })
  await patchRepository({ readOnly: true })
  await awaitSnapshotID((await listImageSnapshots())[0]?.id)
  await m1.dockerd.engine.docker.getImage(REFERENCE).remove({ force: true })
  await m1.loadedImages.reclaim()
  const containers = [{ name: 'c', image: REFERENCE }] as Pod['spec']['containers']
  await m1.createPod('web', { hostNetwork: true, terminationGracePeriodSeconds: 1, containers })
  await awaitOutput('status', /does not contain the image/)
  const advice = await awaitOutput('why pod/web', /directory: flotilla compose up/)
  assert.match(advice, 'flotilla why backuprepository/default')
  assert.not.match(advice, 'flotilla undo')
  assert.is(await m1.dockerd.engine.image(other.id), undefined)
})

step('a lost image returns from a read-only repository, with its owner', async () => {
  const [wrong, right] = (await listImageSnapshots()).filter(({ image }) => image === id)
  await restic(repository, ['forget', wrong?.id ?? ''], { signal })
  await patchRepository({ suspend: true })
  await awaitSnapshotID(right?.id)
  await until(() => m1.loadedImages.heldIds().includes(id), { what: 'the retry', ...SLOW })
  await m1.waitForPod('web', isReady)
  const { Id, Config } = await m1.dockerd.engine.docker.getImage(REFERENCE).inspect()
  assert.equal([await readImageId(m1.dockerd.engine, Id, signal), Config.Labels[IMAGE_OWNER_LABEL]], [id, 'default'])
})

step('a removed image expires with the last backup of the server that lists it', async () => {
  await flotilla('image remove twin:1 --force')
  await flotilla('backups enable')
  const [, ...older] = (await listSnapshots(repository, { signal })).filter(({ source }) => source === 'server')
  await restic(repository, ['forget', ...older.map((snapshot) => snapshot.id)], { signal })
  await patchRepository({ verifyDataPercent: 10 })
  await until(async () => (await listImageSnapshots()).length < 3, { what: 'the expiry', ...SLOW })
  assert.equal((await listImageSnapshots()).map(({ imageName }) => imageName).toSorted(), [REFERENCE, 'unused:1'])
})

test.run()
