// deadline: 120 s
/** The annotations for Docker's behavior, and what Compose projects assume of pods, on a real Docker engine. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { SERVICE_ALIASES } from '../../../crds/keys/network.ts'
import { DIRECTORY_MACHINE, DIRECTORY_PROVISIONER, DIRECTORY_STATE } from '../../../crds/keys/volumes.ts'
import {
  DOCKER_DNS,
  DOCKER_INIT,
  FILE_OWNERS,
  FILL_FROM_IMAGE,
  IMAGE_HEALTH_CHECK,
  RUN_AS_USER,
  TMPFS,
} from '../../../crds/keys/workloads.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { PersistentVolume, PersistentVolumeClaim, Pod, Secret, type Service } from '../../../crds/kubernetes/index.ts'
import { findUnmountedData } from '../../../lib/domain/workloads/container-files.ts'
import { createDnsManager } from '../../../node-agent/dns/index.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { log } from '../../support/log.ts'
import { SERVICE_NETWORK } from '../../support/network/service-network.ts'
import { importDirectory } from '../../support/pods/dockerd.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf("Docker's behavior in pods", { needs: ['root', 'docker', 'namespaces', 'iproute2', 'nftables'] })
const IN_DEFAULT = { namespace: 'default' }
const WAIT = { timeoutMs: 20_000 }
const IDLE = 'exec sleep 600'
const APP = 'app:1'
/** The image has no `cp` or `tar` on its PATH, and `/srv` is a symlink to its data. */
const ROOT_FILE_SYSTEM = `mkdir -p bin etc tmp var/data/sub && chmod 1777 tmp && chmod 755 .
cp "$0" bin/busybox && for name in sh ash sleep; do ln -s busybox bin/$name; done
echo 'app:x:1200:1300::/home/app:/bin/sh' > etc/passwd && printf 'app:x:1300:\\nextra:x:1400:app\\n' > etc/group
ln -s /var/data srv && cd var/data && echo seed > file && ln file hard && ln -s /etc/passwd link && mkfifo sub/pipe
chown -hR 1200:1300 . && chmod 2750 . && chmod 4710 file && chmod 700 sub`
const APP_CONFIG = {
  Env: ['PATH=/bin'],
  Cmd: ['sh'],
  Shell: ['/bin/ash', '-c'],
  StopSignal: 'SIGUSR1',
  Volumes: { '/cache/': {}, '/srv': {} },
  // The interval is an hour, so the tests see only the checks of a starting container.
  Healthcheck: {
    Test: ['CMD-SHELL', 'echo $0 $(busybox id -u) >> /tmp/checks; test -e /tmp/healthy'],
    Interval: 3.6e12,
  },
}
let machine: PodMachine

test.before(async () => {
  machine = await startPodMachine({ network: 'shared' })
  const { engine } = machine.dockerd
  const root = tempDir()
  execFileSync('sh', ['-ec', ROOT_FILE_SYSTEM, commandPath('busybox') ?? ''], { cwd: root })
  await importDirectory(engine, root, 'files:1')
  const base = await engine.docker.createContainer({ Image: 'files:1' })
  await base.commit({ _query: { container: base.id, repo: 'app', tag: '1' }, _body: APP_CONFIG })
  const nestedConfig = { ...APP_CONFIG, Volumes: { '/var/data': {} } }
  await base.commit({ _query: { container: base.id, repo: 'nested', tag: '1' }, _body: nestedConfig })
  await base.remove()
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
})

async function createPod(
  name: string,
  annotations: Record<string, string>,
  fields: object,
  labels = {},
): Promise<void> {
  const spec = { nodeName: 'm1', automountServiceAccountToken: false, ...fields } as Pod['spec']
  await machine.admin.create(Pod, { metadata: { name, annotations, labels }, spec }, IN_DEFAULT)
}

const isRunning = ({ status }: Pod) => status?.phase === 'Running'

async function containerId(pod: string, container = 'c'): Promise<string> {
  const { status } = await machine.waitForPod(pod, isRunning)
  return status?.containerStatuses?.find(({ name }) => name === container)?.containerID?.replace('docker://', '') ?? ''
}

async function exec(id: string, script: string): Promise<string> {
  return (await machine.dockerd.engine.run(id, ['sh', '-c', script], WAIT.timeoutMs)).output.trim()
}

async function findEvent(pod: string, reason: string): Promise<string> {
  const find = async () => (await machine.events(pod)).find((event) => event.startsWith(`${reason}: `))
  return until(find, { what: `the Event ${reason}`, ...WAIT })
}

/** Binds a claim as the binder does, or as a transfer does if the volume's name is given. Returns the directory. */
async function createClaim(name: string, transferredName?: string): Promise<string> {
  const storage = { storage: '1Mi' }
  const accessModes = ['ReadWriteOnce']
  const spec = { accessModes, resources: { requests: storage } }
  const { metadata } = await machine.admin.create(PersistentVolumeClaim, { metadata: { name }, spec }, IN_DEFAULT)
  const volumeName = transferredName ?? `pvc-${metadata.uid}`
  const directory = join(machine.dataDir, 'agent/volumes', volumeName)
  if (transferredName) mkdirSync(directory, { recursive: true, mode: 0o700 })
  const annotations = { [DIRECTORY_MACHINE]: 'm1', [DIRECTORY_STATE]: transferredName ? 'Created' : 'Pending' }
  const csi = { driver: DIRECTORY_PROVISIONER, volumeHandle: volumeName }
  const claimRef = { name, uid: metadata.uid, ...IN_DEFAULT }
  const volume = {
    metadata: { name: volumeName, annotations },
    spec: { accessModes, capacity: storage, csi, claimRef },
  }
  await machine.admin.create(PersistentVolume, volume as unknown as PersistentVolume)
  await machine.admin.patch(PersistentVolumeClaim, name, {
    ...IN_DEFAULT,
    type: 'merge',
    body: { spec: { volumeName } },
  })
  return directory
}

const claimVolume = (name: string) => ({ name, persistentVolumeClaim: { claimName: name } })
const listing = (path: string) => `cd ${path} && busybox stat -c '%N %u:%g %a %h %F' . file hard link sub sub/pipe`

test('a shared claim is filled as a Docker volume is, while another pod already has it mounted', async () => {
  await createClaim('shared')
  const imported = await createClaim('imported', 'pvc-of-a-transfer')
  const firstMounts = [
    { name: 'shared', mountPath: '/absent' },
    { name: 'tmp', mountPath: '/tmp' },
  ]
  const first = {
    containers: [shell(IDLE, { volumeMounts: firstMounts })],
    volumes: [claimVolume('shared'), { name: 'tmp', emptyDir: { medium: 'Memory' } }],
  }
  await createPod('first', { [FILL_FROM_IMAGE]: 'shared' }, first)
  const firstId = await containerId('first')
  assert.is(await exec(firstId, "stat -c '%u:%g %a' /absent; ls -A /absent"), '0:0 755')

  const mounts = {
    c: [
      { name: 'shared', mountPath: '/srv', readOnly: true },
      { name: 'scratch', mountPath: '/srv/sub', subPath: 'inner' },
    ],
    other: [{ name: 'imported', mountPath: '/srv' }],
  }
  const containers = Object.entries(mounts).map(([name, volumeMounts]) =>
    shell(IDLE, { name, image: APP, volumeMounts }),
  )
  const volumes = [claimVolume('shared'), claimVolume('imported'), { name: 'scratch', emptyDir: {} }]
  await createPod('second', { [FILL_FROM_IMAGE]: 'shared,scratch,imported' }, { containers, volumes })
  const secondId = await containerId('second')

  const { engine } = machine.dockerd
  const reference = await engine.docker.createContainer({
    Image: APP,
    Cmd: ['sleep', '600'],
    HostConfig: { NetworkMode: 'none' },
  })
  await reference.start()
  const inDocker = await exec(reference.id, listing('/srv'))
  assert.match(inDocker, /^\. 1200:1300 2750 .*\nfile 1200:1300 4710 2 /)
  assert.is(await exec(firstId, listing('/absent')), inDocker)
  assert.is(await exec(secondId, "cd /srv/sub; busybox stat -c '%u %a' .; busybox ls"), '1200 700\npipe')
  assert.equal([readdirSync(imported), statSync(imported).mode & 0o7777], [[], 0o700])
  const privileges = 'busybox grep Cap /proc/self/status; busybox cat /proc/sys/net/ipv4/ip_unprivileged_port_start'
  assert.is(await exec(secondId, privileges), await exec(reference.id, privileges))
  assert.is(await exec(firstId, 'stat -c %a /tmp'), '1777')
  await engine.remove(reference.id)
  assert.equal(await engine.docker.listContainers({ all: true, filters: { name: ['flotilla_fill'] } }), [])
  assert.match(await findEvent('second', 'UnmountedImageVolume'), /no volume at its image's VOLUME \/cache, /)
})

test("an image's VOLUME inside a claim survives a restart, and one that cannot be kept is reported", async () => {
  const directory = await createClaim('outer', 'pvc-outer')
  // Docker leaves such a mount point behind when it mounts a temporary volume.
  mkdirSync(join(directory, 'data'))
  mkdirSync(join(directory, 'full/data'), { recursive: true })
  writeFileSync(join(directory, 'full/data/orders'), '')
  mkdirSync(join(directory, 'linked'))
  symlinkSync('../full', join(directory, 'linked/data'))
  const withMount = (name: string, script: string, mount: object = {}) =>
    shell(script, { name, image: 'nested:1', volumeMounts: [{ name: 'outer', mountPath: '/var', ...mount }] })
  const volumes = [claimVolume('outer')]
  const crashOnce = `busybox grep -q row /var/data/file && ${IDLE}; echo row >> /var/data/file; exit 1`
  await createPod('nested', {}, { containers: [withMount('c', crashOnce)], volumes })
  const containers = ['full', 'linked'].map((subPath) => withMount(subPath, IDLE, { subPath }))
  await createPod('sub-paths', {}, { containers, volumes })

  await machine.waitForPod('nested', (pod) => isReady(pod) && pod.status?.containerStatuses?.[0]?.restartCount === 1)
  assert.is(readFileSync(join(directory, 'data/file'), 'utf8'), 'seed\nrow\n')
  assert.is(statSync(join(directory, 'data')).uid, 1200)
  assert.not.match((await machine.events('nested')).join(), /UnmountedImageVolume|FailedMount/)
  await machine.waitForPod('sub-paths', isReady)
  assert.is(await exec(await containerId('sub-paths', 'full'), 'busybox ls /var/data'), 'orders')
  await exec(await containerId('sub-paths', 'linked'), 'echo row > /var/data/new')
  const { status } = await machine.waitForPod('sub-paths', findUnmountedData)
  assert.match(JSON.stringify(status?.conditions), /linked.{2} has data in its image's VOLUME \/var\/data,/)
})

test("the image's health check runs as the annotated user, and decides readiness without waiting for its interval", async () => {
  const annotations = { [IMAGE_HEALTH_CHECK]: '{}', [RUN_AS_USER]: 'app' }
  await createPod('checked', annotations, { containers: [shell(IDLE, { image: APP })] })
  const id = await containerId('checked')
  assert.is(
    await exec(id, 'busybox id; echo $HOME'),
    'uid=1200(app) gid=1300(app) groups=1300(app),1400(extra)\n/home/app',
  )
  const hasFailedRepeatedly = async () =>
    (await exec(id, 'busybox cat /tmp/checks')).startsWith('/bin/ash 1200\n'.repeat(3))
  await until(hasFailedRepeatedly, { what: 'repeated checks', ...WAIT })
  await machine.stopAgent()
  machine.startAgent()
  assert.not.ok(isReady(await machine.admin.get(Pod, 'checked', IN_DEFAULT)))
  await exec(id, ': > /tmp/healthy')
  await machine.waitForPod('checked', isReady)
  assert.not.match((await machine.events('checked')).join(), 'Unhealthy')
})

test('a check that keeps failing is reported, and runAsNonRoot refuses an annotated user that may be root', async () => {
  const timing = JSON.stringify({ periodSeconds: 0.5, failureThreshold: 1 })
  const containers = [
    shell(IDLE, { image: APP }),
    shell(IDLE, { name: 'confined', image: APP, securityContext: { runAsNonRoot: true } }),
  ]
  await createPod('failing', { [IMAGE_HEALTH_CHECK]: timing, [RUN_AS_USER]: 'app' }, { containers })
  assert.match(await findEvent('failing', 'Unhealthy'), 'Readiness probe failed')
  assert.match(await findEvent('failing', 'Failed'), /runAsNonRoot and annotation .* has non-numeric user \(app\)/)
  await machine.admin.delete(Pod, 'failing', { ...IN_DEFAULT, graceSeconds: 0 })
})

test('aliases resolve through the search path and at 127.0.0.11, and hostnameOverride names the pod', async () => {
  const stopping = new AbortController()
  const resolvConf = join(tempDir(), 'resolv.conf')
  writeFileSync(resolvConf, 'nameserver 127.0.0.2\n')
  const network = { machines: () => new Map<string, string>(), services: () => SERVICE_NETWORK }
  const dns = createDnsManager(
    { dataDir: machine.dataDir, network, hasDnsService: false, resolvConf, log },
    stopping.signal,
  )
  try {
    const metadata = { name: 'db', ...IN_DEFAULT, annotations: { [SERVICE_ALIASES]: 'Shop_DB,db.shop.example' } }
    await dns.sync({ services: [{ metadata, spec: { clusterIP: '127.0.0.5' } } as unknown as Service], slices: [] })
    const fields = { containers: [shell(IDLE)], hostnameOverride: 'mail.shop.example', subdomain: 'ignored' }
    await createPod('resolving', { [DOCKER_DNS]: 'true' }, fields)
    const id = await containerId('resolving')
    for (const name of ['db', 'shop_db', 'SHOP_DB', 'db.shop.example']) {
      const output = await exec(id, `ping -c 1 -W 1 ${name}`)
      assert.match(output, '(127.0.0.5)', output)
      assert.match(await exec(id, `nslookup -type=a ${name}. 127.0.0.11`), 'Address: 127.0.0.5')
    }
    const names = await exec(id, 'hostname; cat /etc/hostname; tail -n 1 /etc/hosts')
    assert.match(names, /^mail\.shop\.example\nmail\.shop\.example\n10\.99\.7\.\d+\tmail\.shop\.example$/)
  } finally {
    stopping.abort()
    await dns.stop(false)
  }
})

test('a pod with a shared process namespace reaps orphans, and gets its stop signals, memory and file modes', async () => {
  await machine.admin.create(
    Secret,
    { metadata: { name: 'files' }, stringData: { script: 'echo uploaded' } },
    IN_DEFAULT,
  )
  const signals = tempDir()
  const reportSignal = (name: string) =>
    `for signal in TERM USR1 USR2; do trap "echo > /signals/${name}-$signal; exit" $signal; done; : > /tmp/up; sleep 600 & wait`
  const volumeMounts = [
    { name: 'signals', mountPath: '/signals' },
    { name: 'shm', mountPath: '/dev/shm' },
    { name: 'files', mountPath: '/bin/script', subPath: 'script' },
  ]
  const containers = [
    shell(reportSignal('image'), { image: APP, volumeMounts }),
    shell(reportSignal('field'), { name: 'field', image: APP, volumeMounts, lifecycle: { stopSignal: 'SIGUSR2' } }),
  ]
  const volumes = [
    { name: 'signals', hostPath: { path: signals } },
    { name: 'shm', emptyDir: { medium: 'Memory', sizeLimit: '128Mi' } },
    { name: 'files', secret: { secretName: 'files', items: [{ key: 'script', path: 'script', mode: 0o750 }] } },
  ]
  await createPod('plain', {}, { containers, volumes, shareProcessNamespace: true })
  const [id = '', fieldId = ''] = await Promise.all(['c', 'field'].map((name) => containerId('plain', name)))
  assert.match(await exec(id, 'busybox grep /dev/shm /proc/mounts | busybox tail -n 1'), 'size=131072k')
  assert.is(await exec(id, 'busybox stat -c %a /dev/shm /bin/script; /bin/script'), '777\n750\nuploaded')
  const orphan = await exec(id, 'sleep 0.1 > /dev/null 2>&1 & echo $!')
  await until(async () => (await exec(id, `test -e /proc/${orphan} || echo gone`)) === 'gone', { what: 'no zombie' })
  for (const started of [id, fieldId]) await exec(started, 'until test -e /tmp/up; do sleep 0.1; done')
  assert.not.match((await machine.events('plain')).join(), 'UnmountedImageVolume')
  await machine.admin.delete(Pod, 'plain', IN_DEFAULT)
  await machine.waitForDeletion('plain')
  assert.equal(readdirSync(signals).toSorted(), ['field-USR2', 'image-USR1'])
})

test("a Compose service restarts with empty memory, Docker's init and the owners of its files", async () => {
  await machine.admin.create(Secret, { metadata: { name: 'keys' }, stringData: { key: 'text' } }, IN_DEFAULT)
  const annotations = {
    [DOCKER_INIT]: 'true',
    [TMPFS]: '{"/pids":"uid=5,mode=750"}',
    [FILE_OWNERS]: '{"/keys":"7:8:700","/keys/key":"7:0:600"}',
  }
  const volumes = [
    { name: 'pids', emptyDir: { medium: 'Memory' } },
    { name: 'plain', emptyDir: { medium: 'Memory' } },
    { name: 'state', emptyDir: {} },
    { name: 'keys', secret: { secretName: 'keys', items: [{ key: 'key', path: 'content/key' }] } },
  ]
  const volumeMounts = volumes.map(({ name, secret }) => ({
    name,
    mountPath: `/${name}`,
    ...(secret && { subPath: 'content' }),
  }))
  const crashOnce = `test -e /state/ran && ${IDLE}; busybox touch /pids/a /plain/a /dev/shm/a && : >/state/ran; exit 1`
  const containers = [shell(crashOnce, { image: APP, volumeMounts })]
  await createPod('service', annotations, { containers, volumes }, { [MANAGED_BY_LABEL]: MANAGED_BY })
  await machine.waitForPod('service', (pod) => isReady(pod) && pod.status?.containerStatuses?.[0]?.restartCount === 1)
  const id = await containerId('service')
  assert.is(await exec(id, 'busybox find /pids /plain /dev/shm -type f; busybox cat /proc/1/comm'), 'docker-init')
  assert.is(await exec(id, 'busybox stat -c %u:%g:%a /pids /keys /keys/key'), '5:0:750\n7:8:700\n7:0:600')
})

test.run()
