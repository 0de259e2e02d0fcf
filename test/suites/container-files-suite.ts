/** The files that containers write outside their volumes, on a real Docker engine. The tests replace the controllers. */

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { RESTORES } from '../../crds/keys/backups.ts'
import { CONFIG_HASH } from '../../crds/keys/compose.ts'
import { EndpointSlice, Namespace, Pod, Service } from '../../crds/kubernetes/index.ts'
import { SERVICE_NAME_LABEL } from '../../crds/kubernetes/well-known-keys.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { RESTORES_NAMESPACE } from '../../lib/domain/backups/server-restores.ts'
import { serviceLabels } from '../../lib/domain/compose/names.ts'
import { findUnmountedData } from '../../lib/domain/workloads/container-files.ts'
import { expireFiles } from '../../node-agent/pods/files/expiry.ts'
import { listLeftBehind } from '../../node-agent/pods/files/left-behind.ts'
import { type FilesStore, openFilesStore } from '../../node-agent/pods/files/store.ts'
import { moveToOwnNetwork } from '../support/lab/own-namespaces.ts'
import { log } from '../support/log.ts'
import { BUSYBOX, type DockerdOptions } from '../support/pods/dockerd.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../support/pods/pod-machine.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'

const IN_DEFAULT = { namespace: 'default' }
const IMAGE = 'db:1'
/** Its `VOLUME` has a file, and belongs to a user. */
const BUILD = 'mkdir -p /db/data && echo seed > /db/data/seed && chown -R 999 /db/data && echo old > /etc/stock'
const CRASH = ': > /tmp/crash'
const RUN = 'trap exit TERM; until rm /tmp/crash 2>/dev/null; do sleep 0.1; done; exit 1'
const WRITE = 'echo row > /db/data/rows; echo layer > /www/file; rm /etc/stock'
const READ = 'echo $(cat /db/data/seed /db/data/rows /www/file /etc/stock 2>/dev/null)'

let machine: PodMachine

async function start(name: string, metadata: object = {}, hostPaths: Record<string, string> = {}): Promise<void> {
  const mounts = Object.entries(hostPaths)
  const volumeMounts = mounts.map(([mountPath], index) => ({ name: `v${index}`, mountPath }))
  const volumes = mounts.map(([, path], index) => ({ name: `v${index}`, hostPath: { path } }))
  const containers = [shell(RUN, { name: name.split('-')[0] ?? '', image: IMAGE, volumeMounts })]
  const spec = { nodeName: 'm1', automountServiceAccountToken: false, containers, volumes } as Pod['spec']
  await machine.admin.create(Pod, { metadata: { name, ...metadata }, spec }, IN_DEFAULT)
  await machine.waitForPod(name, isReady)
}

async function containerId(name: string): Promise<string> {
  const { status } = await machine.waitForPod(name, isReady)
  return status?.containerStatuses?.[0]?.containerID?.replace('docker://', '') ?? ''
}

async function exec(name: string, script: string): Promise<string> {
  return (await machine.dockerd.engine.run(await containerId(name), ['sh', '-c', script], 20_000)).output.trim()
}

function waitForRestart(name: string): Promise<Pod> {
  return machine.waitForPod(name, (pod) => isReady(pod) && pod.status?.containerStatuses?.[0]?.restartCount === 1)
}

async function crash(name: string): Promise<void> {
  await exec(name, CRASH)
  await waitForRestart(name)
}

async function remove(name: string): Promise<void> {
  await machine.admin.delete(Pod, name, IN_DEFAULT)
  await machine.waitForDeletion(name)
}

function composeMetadata(service: string, hash = 'first'): object {
  return { labels: serviceLabels('default', service), annotations: { [CONFIG_HASH]: hash } }
}

async function createService(name: string): Promise<void> {
  await machine.admin.create(Service, { metadata: { name }, spec: { clusterIP: 'None' } } as Service, IN_DEFAULT)
}

/** Leaves the machine as an agent of 0.5.0 does, whose containers have no records. */
async function forgetRecord(podName: string): Promise<void> {
  await machine.stopAgent()
  const store = await openFilesStore(machine.dataDir, log, () => {})
  for (const record of store.list()) if (record.podName === podName) await store.remove(record, 'Empty')
  machine.startAgent()
}

async function listDockerVolumes(): Promise<unknown[]> {
  return (await machine.dockerd.engine.docker.listVolumes()).Volumes ?? []
}

async function buildImage(): Promise<void> {
  const base = await machine.dockerd.engine.docker.createContainer({
    Image: BUSYBOX,
    Cmd: ['sh', '-c', BUILD],
    HostConfig: { NetworkMode: 'none' },
  })
  await base.start()
  await base.wait()
  await base.commit({ _query: { container: base.id, repo: 'db', tag: '1' }, _body: { Volumes: { '/db/data': {} } } })
  await base.remove()
}

async function keepsVolumeOfPod(): Promise<void> {
  await start('plain')
  await exec('plain', WRITE)
  const reported = findUnmountedData(await machine.waitForPod('plain', findUnmountedData))
  assert.match(reported?.message ?? '', '{name: plain-data, mountPath: /db/data}')
  await crash('plain')
  assert.is(await exec('plain', READ), 'seed row old')

  await remove('plain')
  const directory = tempDir()
  await start('plain', {}, { '/db/data': directory })
  assert.is(await exec('plain', `${READ}; stat -c %u /db/data`), 'seed row old\n999')
  assert.is(readFileSync(join(directory, 'rows'), 'utf8'), 'row\n')
  await remove('plain')
  await start('plain')
  assert.is(await exec('plain', READ), 'seed old')
  await remove('plain')
  assert.equal(await listDockerVolumes(), [])
}

async function keepsWhatComposeKeeps(): Promise<void> {
  await createService('app')
  await start('app-1', composeMetadata('app'))
  await exec('app-1', WRITE)
  await crash('app-1')
  assert.is(await exec('app-1', READ), 'seed row layer')
  await remove('app-1')
  await machine.stopAgent()
  machine.startAgent()
  await start('app-2', composeMetadata('app'))
  assert.ok(findUnmountedData(await machine.admin.get(Pod, 'app-2', IN_DEFAULT)))
  assert.is(await exec('app-2', READ), 'seed row layer')

  // A Deployment creates the next pod while the previous one is stopping.
  await machine.admin.delete(Pod, 'app-2', IN_DEFAULT)
  await start('app-3', composeMetadata('app', 'updated'))
  assert.is(await exec('app-3', READ), 'seed row old')

  await remove('app-3')
  await machine.admin.delete(Service, 'app', IN_DEFAULT)
  await createService('app')
  await start('app-4', composeMetadata('app', 'updated'))
  assert.is(await exec('app-4', READ), 'seed old')
  await remove('app-4')
  assert.equal(await listDockerVolumes(), [])
}

async function storesInEnclosingVolume(): Promise<void> {
  const directory = tempDir()
  await start('nested', {}, { '/db': directory })
  await exec('nested', WRITE)
  assert.is(await exec('nested', 'stat -c %u /db/data'), '999')
  await remove('nested')
  assert.equal(readdirSync(join(directory, 'data')).sort(), ['rows', 'seed'])

  const volumes = [
    { name: 'disk', emptyDir: {} },
    { name: 'memory', emptyDir: { medium: 'Memory' } },
  ]
  const writers = volumes.map(({ name }) =>
    shell(WRITE, { name, image: IMAGE, volumeMounts: [{ name, mountPath: '/db' }] }),
  )
  const reader = shell(RUN, { volumeMounts: volumes.map(({ name }) => ({ name, mountPath: `/${name}` })) })
  await machine.createPod('scratch', { initContainers: writers, containers: [reader], volumes } as Pod['spec'])
  assert.is(await exec('scratch', 'echo $(cat /disk/data/* /memory/data/*)'), 'row seed row seed')
  await remove('scratch')
}

async function hidesNoData(): Promise<void> {
  const [empty, used] = [tempDir(), tempDir()]
  mkdirSync(join(used, 'data'))
  writeFileSync(join(used, 'data/other'), '')
  await createService('old')
  await start('old-1', composeMetadata('old'))
  await exec('old-1', WRITE)
  const id = await containerId('old-1')
  await forgetRecord('old-1')
  await machine.waitForPod('old-1', findUnmountedData)
  assert.is(await containerId('old-1'), id)

  await remove('old-1')
  await start('old-2', composeMetadata('old'), { '/db': used })
  assert.is(await exec('old-2', READ), 'seed row layer')
  assert.equal(readdirSync(join(used, 'data')), ['other'])
  await remove('old-2')
  await start('old-3', composeMetadata('old'), { '/db': empty })
  assert.is(await exec('old-3', READ), 'seed row layer')
  assert.ok(existsSync(join(empty, 'data/rows')))
  await remove('old-3')
}

async function survivesLostContainer(): Promise<void> {
  await start('lost')
  await exec('lost', WRITE)
  const id = await containerId('lost')
  await machine.stopAgent()
  await machine.dockerd.engine.remove(id, true)
  machine.startAgent()
  await waitForRestart('lost')
  assert.is(await exec('lost', READ), 'seed row old')
  assert.equal(await listDockerVolumes(), [])
  await remove('lost')
}

interface Expiry {
  readonly store: FilesStore
  readonly erasedEarly: readonly string[]
  /** Runs the agent's expiry as it would after that many days. */
  expire(days: number, isDiskFilling?: boolean): Promise<void>
}

/** Stops the agent. */
async function takeOverExpiry(): Promise<Expiry> {
  await machine.stopAgent()
  const store = await openFilesStore(machine.dataDir, log, () => {})
  const erasedEarly: string[] = []
  const host = {
    store,
    client: machine.admin,
    listPods: () => [],
    notify: () => {},
    noteEarlyErasure: (owner: string) => void erasedEarly.push(owner),
    signal: new AbortController().signal,
  }
  const expire: Expiry['expire'] = (days, isFilling = false) =>
    expireFiles({ ...host, isDiskFilling: async () => isFilling }, Date.now() + days * 86_400_000)
  return { store, erasedEarly, expire }
}

/** In each way: a service starts elsewhere, a used volume hides the data, and a pod is evicted. */
async function leaveDataBehind(): Promise<void> {
  const ownedBy = (name: string) => ({
    ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name, uid: name, controller: true }],
  })
  for (const name of ['moved', 'hidden']) await createService(name)
  const pods = {
    'moved-1': composeMetadata('moved'),
    'hidden-1': composeMetadata('hidden'),
    evicted: ownedBy('evicted'),
    deleted: ownedBy('deleted'),
  }
  const write = async ([name, metadata]: [string, object]) => {
    await start(name, metadata)
    await exec(name, WRITE)
  }
  await Promise.all(Object.entries(pods).map(write))
  const body = { kind: 'Eviction', metadata: { name: 'evicted', ...IN_DEFAULT } }
  await machine.admin.post(Pod, 'evicted', { ...IN_DEFAULT, subresource: 'eviction', body })
  await Promise.all([machine.waitForDeletion('evicted'), ...['moved-1', 'hidden-1', 'deleted'].map(remove)])

  const metadata = { name: 'moved', labels: { [SERVICE_NAME_LABEL]: 'moved' } }
  const slice = { metadata, addressType: 'IPv4', endpoints: [{ addresses: ['10.99.8.2'] }] }
  await machine.admin.create(EndpointSlice, slice as never, IN_DEFAULT)
  const used = tempDir()
  writeFileSync(join(used, 'rows'), 'other\n')
  await interruptCopy('hidden-1')
  await start('hidden-2', composeMetadata('hidden'), { '/db/data': used })
  await remove('hidden-2')
  assert.is(readFileSync(join(used, 'rows'), 'utf8'), 'other\n')
}

/** Leaves the record as a crash does during the copy into a volume. */
async function interruptCopy(podName: string): Promise<void> {
  const { store } = await takeOverExpiry()
  for (const record of store.list().filter((each) => each.podName === podName))
    await store.save({ ...record, volumes: record.volumes.map((volume) => ({ ...volume, movingTo: '/elsewhere' })) })
  machine.startAgent()
}

async function keepsLeftBehindData(): Promise<void> {
  await leaveDataBehind()
  const { store, expire } = await takeOverExpiry()
  const listWorkloads = () => listLeftBehind(store.list()).map(({ workload }) => workload)
  for (const days of [1, 400]) await expire(days, true)
  assert.equal(listWorkloads().sort(), [
    'default/ReplicaSet/evicted',
    'default/Service/hidden',
    'default/Service/moved',
  ])
  const reported = listLeftBehind(store.list())
  for (const { directory } of reported) assert.is(readFileSync(join(directory, 'rows'), 'utf8'), 'row\n')

  const findDirectory = (name: string) => reported.find(({ workload }) => workload.endsWith(name))?.directory ?? ''
  for (const name of ['evicted', 'hidden']) rmSync(findDirectory(name), { recursive: true })
  await expire(0)
  assert.equal(listWorkloads(), ['default/Service/moved'])
  await machine.admin.delete(Service, 'moved', IN_DEFAULT)
  for (const days of [0, 6]) await expire(days)
  assert.equal([listWorkloads(), existsSync(findDirectory('moved'))], [[], true])
  await expire(8)
  assert.not(existsSync(findDirectory('moved')))
  machine.startAgent()
}

async function keepsDataOfLostService(): Promise<void> {
  const { admin } = machine
  const backupRevision = Number((await admin.list(Service, IN_DEFAULT)).metadata.resourceVersion)
  await createService('newer')
  await start('newer-1', composeMetadata('newer'))
  await exec('newer-1', WRITE)
  await remove('newer-1')
  await admin.delete(Service, 'newer', IN_DEFAULT)
  // As a restore from a backup of that revision records it.
  const resumedRevision = Number((await admin.list(Service, IN_DEFAULT)).metadata.resourceVersion)
  const restores = JSON.stringify([{ time: new Date().toISOString(), backupRevision, resumedRevision, known: [] }])
  const body = { metadata: { annotations: { [RESTORES]: restores } } }
  await admin.patch(Namespace, RESTORES_NAMESPACE, { type: 'merge', body })

  const { store, expire } = await takeOverExpiry()
  for (const days of [1, 400]) await expire(days, true)
  const reported = listLeftBehind(store.list()).find(({ workload }) => workload === 'default/Service/newer')
  assert.ok(reported)
  assert.is(readFileSync(join(reported.directory, 'rows'), 'utf8'), 'row\n')
  rmSync(reported.directory, { recursive: true })
  for (const days of [0, 8]) await expire(days)
  machine.startAgent()
}

async function expiresUnusedFiles(): Promise<void> {
  await createService('stopped')
  await start('stopped-1', composeMetadata('stopped'))
  await exec('stopped-1', WRITE)
  await remove('stopped-1')
  const { store, expire, erasedEarly } = await takeOverExpiry()
  const listKept = () => new Set(store.list().map(({ container }) => container))
  for (const name of ['app', 'old', 'moved', 'hidden'])
    await machine.admin.delete(Service, name, IN_DEFAULT).catch(ignoreApiError(404))
  const before = listKept()
  for (const days of [1, 7]) await expire(days)
  assert.equal(listKept(), before)
  await expire(9)
  assert.equal([...listKept()], ['stopped'])
  await expire(400, true)
  assert.equal([...listKept()], ['stopped'])

  await machine.admin.delete(Service, 'stopped', IN_DEFAULT)
  await expire(400)
  await expire(400, true)
  assert.equal(erasedEarly, ['pod/default/stopped-1'])
  const { DockerRootDir } = await machine.dockerd.engine.docker.info()
  assert.equal([store.list(), readdirSync(join(DockerRootDir, 'flotilla-files'))], [[], []])
  machine.startAgent()
}

export function runContainerFilesSuite(options: DockerdOptions = {}): void {
  moveToOwnNetwork()
  const test = suiteOf("containers' files", { needs: ['root', 'docker', 'namespaces', 'iproute2', 'nftables'] })
  test.before(async () => {
    machine = await startPodMachine({ network: 'shared', ...options })
    await buildImage()
  })
  test.after(async () => {
    await machine?.[Symbol.asyncDispose]()
  })
  test('a VOLUME survives a crash, is reported, and moves into the volume that is added for it', keepsVolumeOfPod)
  test('a Compose service keeps its layer until an update, and its VOLUME until it is removed', keepsWhatComposeKeeps)
  test('a VOLUME is stored in the volume that encloses it', storesInEnclosingVolume)
  test("an older agent's container keeps running, and an enclosing volume does not hide its data", hidesNoData)
  test('a VOLUME survives the removal of its container, as by the repair of its image', survivesLostContainer)
  test('data that a workload has left behind is reported, and stays until it is given up', keepsLeftBehindData)
  test('the data of a service that a restored server has lost is reported, and stays', keepsDataOfLostService)
  test('unused files go after seven days or on a full disk, but not those of a stopped service', expiresUnusedFiles)
  test.run()
}
