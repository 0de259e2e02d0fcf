// deadline: 240 s
/** Persistent volumes, nested mounts and subPaths, with the real binder, agent and Docker. */

import { execFileSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import * as assert from 'uvu/assert'
import { createPersistentVolumes } from '../../../controllers/persistent-volumes/index.ts'
import { LABEL } from '../../../crds/keys/containers.ts'
import { DIRECTORY_MACHINE, DIRECTORY_PROVISIONER, DIRECTORY_STATE, PINNED_TO } from '../../../crds/keys/volumes.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { ConfigMap, Event, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { directoryState } from '../../../crds/machine/volume-directories.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { createRecorder } from '../../../lib/controller/events.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { stageSubPath } from '../../../node-agent/pods/volumes/sub-path.ts'
import { connectAsMachine } from '../../support/api/machine-client.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('volumes of pods', { needs: ['root', 'docker', 'namespaces'] })
const IN_DEFAULT = { namespace: 'default' }
const SLOW = { timeoutMs: 30_000 }
const STAYS = 'trap "exit 0" TERM; sleep 1000 & wait'
const stopping = new AbortController()
const renewalListeners: (() => void)[] = []
let machine: PodMachine
let binder: Promise<void>

test.before(async () => {
  machine = await startPodMachine({ onTlsRenewal: (listener) => renewalListeners.push(listener) })
  const [client, log] = [machine.admin, pino({ level: process.env.TEST_LOG ?? 'silent' })]
  const informer = <K extends Kind>(kind: K) => createInformer({ client, kind, log })
  const sources = {
    pods: informer(Pod),
    machines: informer(Machine),
    claims: informer(PersistentVolumeClaim),
    volumes: informer(PersistentVolume),
    events: createRecorder({ client, component: 'binder', log }),
  }
  binder = group('binder', [...Object.values(sources), createPersistentVolumes({ ...sources, client, log })]).start(
    stopping.signal,
  )
})
test.after(async () => {
  stopping.abort()
  await binder
  await machine?.[Symbol.asyncDispose]()
})

type Spec = Partial<Pod['spec']>

const podWith = (volumes: readonly object[], volumeMounts: readonly object[], more: Spec = {}) =>
  ({ volumes, containers: [{ ...shell(STAYS), volumeMounts }], automountServiceAccountToken: false, ...more }) as Spec
const claiming = (claimName: string, more: Spec = {}) =>
  podWith([{ name: 'd', persistentVolumeClaim: { claimName } }], [{ name: 'd', mountPath: '/d' }], more)
const waitingFor = (text: RegExp) => (pod: Pod) =>
  text.test(pod.status?.containerStatuses?.[0]?.state?.waiting?.message ?? '')
const directoryOf = (volume: string) => join(machine.dataDir, 'agent/volumes', volume)
const getVolume = (name: string) => machine.admin.get(PersistentVolume, name)

async function run(name: string, spec: Spec): Promise<Pod> {
  await machine.createPod(name, spec)
  return machine.waitForPod(name, isReady)
}

async function containerOf(pod: string, name: string | undefined) {
  const all = await machine.dockerd.engine.containers()
  const found = all.find(({ labels }) => labels[LABEL.name] === pod && labels[LABEL.container] === name)
  assert.ok(found)
  return found
}

async function inside(pod: string, script: string): Promise<string> {
  const { id } = await containerOf(pod, 'c')
  return (await machine.dockerd.engine.run(id, ['sh', '-c', script], 20_000)).output.trim()
}

async function gone(kind: Kind, name: string): Promise<void> {
  const get = () => machine.admin.get(kind, name, kind.scope === 'Namespaced' ? IN_DEFAULT : {})
  await until(
    () =>
      get().then(
        () => false,
        (error) => isApiError(error, 404),
      ),
    { what: `${name} is gone`, ...SLOW },
  )
}

async function remove(pod: string): Promise<void> {
  await machine.admin.delete(Pod, pod, IN_DEFAULT)
  await gone(Pod, pod)
}

function createClaim(name: string, more: object = {}) {
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } }, ...more }
  return machine.admin.create(PersistentVolumeClaim, { metadata: { name }, spec }, IN_DEFAULT)
}

async function eventOf(kind: string, reason: string): Promise<string> {
  const find = async () =>
    (await machine.admin.list(Event, IN_DEFAULT)).items.find(
      (one) => one.involvedObject.kind === kind && one.reason === reason,
    )?.message
  return until(find, { what: `a ${reason} event of a ${kind}`, ...SLOW })
}

test('an ephemeral volume gets a claim that its pod owns, and never uses another one of that name', async () => {
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } }
  const volumes = [
    { name: 'd', ephemeral: { volumeClaimTemplate: { metadata: { labels: { kind: 'scratch' } }, spec } } },
  ]
  const scratch = podWith(volumes, [{ name: 'd', mountPath: '/d' }])
  const pod = await run('own', scratch)
  await inside('own', 'echo data > /d/file')
  const { metadata } = await machine.admin.get(PersistentVolumeClaim, 'own-d', IN_DEFAULT)
  assert.equal([metadata.labels, metadata.ownerReferences?.[0]?.uid], [{ kind: 'scratch' }, pod.metadata.uid])
  assert.is(readFileSync(join(directoryOf(`pvc-${metadata.uid}`), 'file'), 'utf8'), 'data\n')
  await createClaim('other-d')
  await machine.createPod('other', scratch)
  await machine.waitForPod('other', waitingFor(/"other-d" was not created for this pod$/))
})

test('a ReadWriteOncePod volume serves one pod at a time, outlives it, and is deleted with its claim', async () => {
  const volume = `pvc-${(await createClaim('data', { accessModes: ['ReadWriteOncePod'] })).metadata.uid}`
  await run('first', claiming('data', { securityContext: { runAsUser: 1000 } }))
  await inside('first', 'umask 077; echo kept > /d/file')
  await machine.admin.delete(PersistentVolume, volume)
  await machine.createPod('second', claiming('data', { securityContext: { runAsUser: 2000, fsGroup: 3000 } }))
  await machine.waitForPod('second', waitingFor(/is ReadWriteOncePod and in use by pod first$/))
  await remove('first')
  await machine.waitForPod('second', isReady)
  await machine.admin.delete(PersistentVolumeClaim, 'data', IN_DEFAULT)
  assert.is(await inside('second', 'cat /d/file; stat -c "%a %g" /d /d/file'), 'kept\n2777 3000\n660 3000')
  await remove('second')
  await gone(PersistentVolume, volume)
  assert.is(readFileSync(join(directoryOf(volume), 'file'), 'utf8'), 'kept\n', 'the data stays for the undo period')
})

test('a directory that has vanished is reported and not recreated, and is used again once restored', async () => {
  const volume = `pvc-${(await createClaim('lost')).metadata.uid}`
  await run('writer', claiming('lost'))
  await inside('writer', 'echo precious > /d/file')
  await remove('writer')
  const backup = join(machine.dataDir, 'backup')
  renameSync(directoryOf(volume), backup)
  await machine.createPod('reader', claiming('lost'))
  await machine.waitForPod('reader', waitingFor(/is missing on machine m1\. Restore .* from a backup/))
  assert.not.ok(existsSync(directoryOf(volume)))
  assert.match(await eventOf('PersistentVolumeClaim', 'DirectoryMissing'), volume)
  await until(async () => (await getVolume(volume)).status?.reason === 'DirectoryMissing', {
    what: 'the reason',
    ...SLOW,
  })
  renameSync(backup, directoryOf(volume))
  await machine.waitForPod('reader', isReady)
  assert.is(await inside('reader', 'cat /d/file'), 'precious')
  await remove('reader')
})

test('a pod waits for the disk of its hostPath, creates nothing without it, and starts when it appears', async () => {
  const [disk, mountPoint] = [tempDir(), tempDir()]
  const path = join(mountPoint, 'db')
  const spec = podWith([{ name: 'd', hostPath: { path, type: 'DirectoryOrCreate' } }], [{ name: 'd', mountPath: '/d' }])
  // The test's Docker has its own mount namespace.
  const everywhere = (...command: string[]): void => {
    for (const pid of [machine.dockerd.pid, process.pid]) execFileSync('nsenter', ['-t', String(pid), '-m', ...command])
  }
  const withDisk = async (task: () => Promise<void>): Promise<void> => {
    everywhere('mount', '--bind', disk, mountPoint)
    await task().finally(() => everywhere('umount', '--lazy', mountPoint))
  }
  await withDisk(async () => {
    await run('before', spec)
    await inside('before', 'echo precious > /d/file')
    await remove('before')
  })
  await machine.createPod('after', spec)
  await machine.waitForPod('after', waitingFor(/the disk at \S+ is not mounted/))
  assert.equal(readdirSync(mountPoint), [])
  await withDisk(async () => {
    await machine.waitForPod('after', isReady)
    assert.is(await inside('after', 'cat /d/file'), 'precious')
    await remove('after')
  })
})

test('a hostPath volume is created neither on another machine than its own, nor a second time', async () => {
  const path = join(tempDir(), 'db')
  const hostPath = { path, type: 'DirectoryOrCreate' }
  const spec = { hostPath, capacity: { storage: '1Mi' }, accessModes: ['ReadWriteOnce'], storageClassName: 'pinned' }
  await machine.admin.create(PersistentVolume, {
    metadata: { name: 'pinned', annotations: { [PINNED_TO]: 'm2' } },
    spec,
  })
  await createClaim('pinned', { volumeName: 'pinned' })
  await machine.createPod('pinned', claiming('pinned'))
  await machine.waitForPod('pinned', waitingFor(/is on machine m2/))
  assert.not.ok(existsSync(path))
  const body = { metadata: { annotations: { [PINNED_TO]: 'm1' } } }
  await machine.admin.patch(PersistentVolume, 'pinned', { type: 'merge', body })
  await machine.waitForPod('pinned', isReady)
  await remove('pinned')

  rmSync(path, { recursive: true })
  await machine.createPod('again', claiming('pinned'))
  const { status } = await machine.waitForPod('again', waitingFor(/volume pinned is missing/))
  assert.not.ok(existsSync(path))
  rmSync(status?.containerStatuses?.[0]?.state?.waiting?.message?.split(': rm ')[1] ?? '')
  await machine.waitForPod('again', isReady)
  await remove('again')
})

/** As release 0.1.0 stored it: without a finalizer or a directory state. */
function createOldVolume(name: string, on: string, more: object = {}) {
  const spec = {
    csi: { driver: DIRECTORY_PROVISIONER, volumeHandle: name },
    capacity: { storage: '1Mi' },
    accessModes: ['ReadWriteOnce'],
  }
  const metadata = { name, annotations: { [DIRECTORY_MACHINE]: on } }
  return machine.admin.create(PersistentVolume, { metadata, spec: { ...spec, storageClassName: name, ...more } })
}

test('a volume of release 0.1.0 is protected, and its lost directory is not recreated', async () => {
  const { metadata } = await createOldVolume('old', 'm1')
  await createClaim('old', { volumeName: 'old' })
  await until(() => Date.now() > Date.parse(metadata.creationTimestamp ?? '') + 1_000, { what: 'a later timestamp' })
  await machine.createPod('late', claiming('old'))
  await machine.waitForPod('late', waitingFor(/the directory of volume old is missing/))
  assert.not.ok(existsSync(directoryOf('old')))
  assert.equal((await getVolume('old')).metadata.finalizers, ['kubernetes.io/pv-protection'])
  await remove('late')
})

test('a directory without a volume is reported and kept', async () => {
  await run('bystander', podWith([], []))
  mkdirSync(directoryOf('retained'), { recursive: true })
  await createOldVolume('retained', 'm1')
  await until(async () => directoryState(await getVolume('retained')) === 'Created', {
    what: 'the agent adopts it',
    ...SLOW,
  })
  await machine.admin.delete(PersistentVolume, 'retained')
  assert.match(await eventOf('Machine', 'OrphanedVolumeDirectories'), /volumes: retained\./)
  assert.ok(existsSync(directoryOf('retained')))
  await remove('bystander')
})

test('a machine may change only the directory state, and only of its own volumes', async () => {
  await Promise.all([createOldVolume('own', 'm9'), createOldVolume('other', 'm8')])
  const { client } = await connectAsMachine(machine.server, 'm9')
  const state = { metadata: { annotations: { [DIRECTORY_STATE]: 'Created' } } }
  const isRefused = (name: string, body: object) =>
    client.patch(PersistentVolume, name, { type: 'merge', body }).then(
      () => false,
      (error) => isApiError(error, 403),
    )
  const refused = [
    await isRefused('own', state),
    await isRefused('other', state),
    await isRefused('own', { spec: { persistentVolumeReclaimPolicy: 'Delete' } }),
    await isRefused('own', { metadata: { annotations: { [DIRECTORY_MACHINE]: 'm8' } } }),
  ]
  await client.close()
  assert.equal(refused, [false, true, true, true])
})

test('mounts inside a ConfigMap volume survive its updates', async () => {
  const { admin } = machine
  await admin.create(ConfigMap, { metadata: { name: 'outer' }, data: { a: '1', b: 'hidden' } }, IN_DEFAULT)
  await admin.create(ConfigMap, { metadata: { name: 'inner' }, data: { key: 'K' } }, IN_DEFAULT)
  const items = [
    { key: 'a', path: 'conf/a' },
    { key: 'b', path: 'b' },
  ]
  const volumes = [
    { name: 'outer', configMap: { name: 'outer', items } },
    { name: 'inner', projected: { sources: [{ configMap: { name: 'inner' } }] } },
  ]
  const mounts = [
    { name: 'inner', mountPath: '/app/conf/tls/' },
    { name: 'outer', mountPath: '/app' },
    { name: 'inner', mountPath: '/app/b', subPath: 'key' },
    { name: 'outer', mountPath: '/part', subPath: 'conf' },
    { name: 'inner', mountPath: '/part/key', subPath: 'key' },
  ]
  await run('nested', podWith(volumes, mounts))
  const read = () => inside('nested', 'cat /app/conf/a /app/conf/tls/key /app/b /part/a /part/key')
  assert.is(await read(), '1KK1K')
  await admin.patch(ConfigMap, 'outer', { ...IN_DEFAULT, type: 'merge', body: { data: { a: '2' } } })
  await until(async () => (await read()) === '2KK1K', { what: 'the update', ...SLOW })
  await remove('nested')
})

test('an absolute subPathExpr is refused until the annotation behind it is corrected', async () => {
  const env = [{ name: 'DIR', valueFrom: { fieldRef: { fieldPath: "metadata.annotations['dir']" } } }]
  const containers = [{ ...shell(STAYS), env, volumeMounts: [{ name: 'v', mountPath: '/v', subPathExpr: '$(DIR)' }] }]
  const spec = { nodeName: 'm1', containers, volumes: [{ name: 'v', emptyDir: {} }] } as Pod['spec']
  await machine.admin.create(Pod, { metadata: { name: 'expr', annotations: { dir: '/etc' } }, spec }, IN_DEFAULT)
  await machine.waitForPod('expr', waitingFor(/must not be an absolute path/))
  const body = { metadata: { annotations: { dir: 'etc' } } }
  await machine.admin.patch(Pod, 'expr', { ...IN_DEFAULT, type: 'merge', body })
  await machine.waitForPod('expr', isReady)
  await remove('expr')
})

test('a subPath that is swapped for a symlink after the check is not followed, and is unmounted with its pod', async () => {
  const [volume, outside] = [tempDir(), tempDir()]
  mkdirSync(join(volume, 'a/b'), { recursive: true })
  mkdirSync(join(outside, 'b'))
  writeFileSync(join(volume, 'a/b/file'), 'inside')
  writeFileSync(join(outside, 'b/file'), 'outside')
  const mounts = [
    { name: 'v', mountPath: '/v', subPath: 'a/b' },
    { name: 'v', mountPath: '/file', subPath: 'a/b/file' },
  ]
  const {
    metadata: { uid = '' },
  } = await run('racer', podWith([{ name: 'v', hostPath: { path: volume } }], mounts))
  const { engine, pid } = machine.dockerd
  const { Mounts } = await engine.docker.getContainer((await containerOf('racer', 'c')).id).inspect()
  assert.not.ok(
    Mounts.some(({ Source }) => Source.startsWith(volume)),
    'Docker gets no path inside the volume',
  )

  const sandboxPid = (await containerOf('racer', undefined)).pid
  const Source = await stageSubPath({ uid, name: 'swapped', volume, subPath: 'a/b', sandboxPid })
  renameSync(join(volume, 'a'), join(volume, 'moved'))
  symlinkSync(outside, join(volume, 'a'))
  const HostConfig = { NetworkMode: 'none', Mounts: [{ Type: 'bind' as const, Source, Target: '/v' }] }
  const container = await engine.docker.createContainer({ Image: BUSYBOX, Cmd: ['cat', '/v/file'], HostConfig })
  await container.start()
  await container.wait()
  assert.is(await engine.output(container.id, 1), 'inside')
  await container.remove()

  const isMounted = () => readFileSync(`/proc/${pid}/mountinfo`, 'utf8').includes(uid)
  assert.ok(isMounted())
  await remove('racer')
  assert.not.ok(isMounted())
  assert.equal(readdirSync(join(volume, 'moved/b')), ['file'])
})

test("a pod's token is replaced when the machine renews its certificate, as it does in a CA rotation", async () => {
  const volume = { name: 'd', projected: { sources: [{ serviceAccountToken: { path: 'token' } }] } }
  await run('token', podWith([volume], [{ name: 'd', mountPath: '/d' }]))
  const readToken = () => inside('token', 'cat /d/token')
  const first = await readToken()
  for (const listener of renewalListeners) listener()
  await until(async () => (await readToken()) !== first, { what: 'a new token', ...SLOW })
  await remove('token')
})

test.run()
