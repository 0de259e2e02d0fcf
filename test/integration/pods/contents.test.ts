/** The environment, volumes and registry credentials of containers, checked from the inside. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../crds/keys/containers.ts'
import { ConfigMap, Event, Pod, Secret, ServiceAccount } from '../../../crds/kubernetes/index.ts'
import { connect } from '../../../lib/client/client.ts'
import type { EngineContainer } from '../../../node-agent/pods/engine.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { isReady, type PodMachine, startPodMachine } from '../../support/pods/pod-machine.ts'
import { startProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('container environment, volumes and credentials', { needs: ['root', 'docker', 'namespaces'] })
const IN_DEFAULT = { namespace: 'default' }

let machine: PodMachine

test.before(async () => {
  machine = await startPodMachine()
  const { admin } = machine
  await admin.create(
    ConfigMap,
    { metadata: { name: 'settings' }, data: { color: 'red', 'my.key': 'dotted' } },
    IN_DEFAULT,
  )
  await admin.create(Secret, { metadata: { name: 'login' }, stringData: { password: 'hunter2' } }, IN_DEFAULT)
})
test.after(async () => machine?.[Symbol.asyncDispose]())

type PodSpec = Partial<Pod['spec']>
type Container = Partial<Pod['spec']['containers'][number]>

const STAYS = 'trap "exit 0" TERM; sleep 1000 & wait'
const container = (more: Container = {}) =>
  ({ name: 'c', image: BUSYBOX, command: ['sh', '-c', STAYS], ...more }) as Pod['spec']['containers'][number]
const waiting = ({ status }: Pod) => status?.containerStatuses?.[0]?.state?.waiting

async function inside(pod: string, script: string): Promise<string> {
  const { engine } = machine.dockerd
  const isIt = ({ labels, state }: EngineContainer) =>
    labels[LABEL.name] === pod && labels[LABEL.container] === 'c' && state === 'running'
  const { id } = await until(async () => (await engine.containers()).find(isIt), { what: `the container of ${pod}` })
  return (await engine.run(id, ['sh', '-c', script], 10_000)).output.trim()
}

async function run(name: string, spec: PodSpec): Promise<void> {
  await machine.createPod(name, spec)
  await machine.waitForPod(name, isReady)
}

test('environment variables come from literal values, referenced objects and the downward API', async () => {
  const from = (valueFrom: object) => valueFrom as NonNullable<NonNullable<Container['env']>[number]['valueFrom']>
  const env = [
    { name: 'FIRST', value: 'one' },
    { name: 'SECOND', value: '$(FIRST) and $$(FIRST) and $(NOBODY)' },
    { name: 'COLOR', valueFrom: from({ configMapKeyRef: { name: 'settings', key: 'color' } }) },
    { name: 'PASSWORD', valueFrom: from({ secretKeyRef: { name: 'login', key: 'password' } }) },
    { name: 'ABSENT', valueFrom: from({ secretKeyRef: { name: 'nobody', key: 'x', optional: true } }) },
    { name: 'IP', valueFrom: from({ fieldRef: { fieldPath: 'status.podIP' } }) },
    { name: 'MILLIS', valueFrom: from({ resourceFieldRef: { resource: 'limits.cpu', divisor: '1m' } }) },
  ]
  const envFrom = [{ prefix: 'S_', configMapRef: { name: 'settings' } }]
  await run('env', { containers: [container({ env, envFrom, resources: { limits: { cpu: '500m' } } })] })
  const output = await inside(
    'env',
    'echo "$FIRST|$SECOND|$COLOR|$PASSWORD|$ABSENT|$MILLIS|$S_color|$KUBERNETES_SERVICE_HOST"; echo $IP',
  )
  const { status } = await machine.admin.get(Pod, 'env', IN_DEFAULT)
  assert.equal(output.split('\n'), ['one|one and $(FIRST) and $(NOBODY)|red|hunter2||500|red|10.96.0.1', status?.podIP])
})

test('a container reports a missing object and starts once it exists', async () => {
  const env = [{ name: 'A', valueFrom: { configMapKeyRef: { name: 'late', key: 'a' } } }]
  await machine.createPod('waits', { containers: [container({ env })] })
  const pod = await machine.waitForPod('waits', waiting)
  await machine.waitForPod('waits', (pod) => waiting(pod)?.message)
  const { state } = (await machine.admin.get(Pod, 'waits', IN_DEFAULT)).status?.containerStatuses?.[0] ?? {}
  assert.equal(state?.waiting, { reason: 'CreateContainerConfigError', message: 'configmap "late" not found' })
  assert.ok(pod)
  await machine.admin.create(ConfigMap, { metadata: { name: 'late' }, data: { b: 'x' } }, IN_DEFAULT)
  await machine.waitForPod('waits', (pod) => waiting(pod)?.message === "couldn't find key a in ConfigMap default/late")
  await machine.admin.patch(ConfigMap, 'late', { ...IN_DEFAULT, type: 'merge', body: { data: { a: 'there' } } })
  await machine.waitForPod('waits', isReady)
  assert.is(await inside('waits', 'echo $A'), 'there')
})

test('volume files are built from objects and updated with them', async () => {
  const volumes = [
    { name: 'config', configMap: { name: 'settings', items: [{ key: 'color', path: 'a/color', mode: 0o600 }] } },
    { name: 'secret', secret: { secretName: 'login', defaultMode: 0o400 } },
    { name: 'self', downwardAPI: { items: [{ path: 'labels', fieldRef: { fieldPath: 'metadata.labels' } }] } },
  ] as PodSpec['volumes']
  const volumeMounts = ['config', 'secret', 'self'].map((name) => ({ name, mountPath: `/${name}` }))
  const part = { name: 'config', mountPath: '/etc/color', subPath: 'a/color' }
  await run('files', { volumes, containers: [container({ volumeMounts: [...volumeMounts, part] })] })
  const script = 'cat /config/a/color /secret/password /etc/color; stat -L -c " %a" /config/a/color /secret/password'
  assert.is(await inside('files', script), 'redhunter2red 600\n 400')
  const { admin } = machine
  await admin.patch(ConfigMap, 'settings', { ...IN_DEFAULT, type: 'merge', body: { data: { color: 'blue' } } })
  await admin.patch(Secret, 'login', { ...IN_DEFAULT, type: 'merge', body: { stringData: { password: 'changed' } } })
  await admin.patch(Pod, 'files', { ...IN_DEFAULT, type: 'merge', body: { metadata: { labels: { tier: 'web' } } } })
  const now = () => inside('files', 'cat /config/a/color /secret/password /self/labels /etc/color')
  await until(async () => (await now()) === 'bluechangedtier="web"red', { what: 'the new content', timeoutMs: 20_000 })
})

test('each container gets a ServiceAccount token and the CA certificate', async () => {
  await run('token', { containers: [container()] })
  const directory = '/var/run/secrets/kubernetes.io/serviceaccount'
  const token = await inside('token', `cat ${directory}/token`)
  assert.is(await inside('token', `cat ${directory}/namespace`), 'default')
  assert.is(await inside('token', `cat ${directory}/ca.crt`), machine.server.pki.caCertificate.trim())
  const kubeconfig = new KubeConfig()
  const cluster = {
    name: 'c',
    skipTLSVerify: false,
    server: machine.server.url,
    caData: Buffer.from(machine.server.pki.caCertificate).toString('base64'),
  }
  kubeconfig.loadFromClusterAndUser(cluster, { name: 'u', token })
  const program = connect({ kubeconfig })
  const refusal = await program.get(Secret, 'login', IN_DEFAULT).catch((error) => error)
  assert.match(refusal.message, /User "system:serviceaccount:default:default" cannot get resource "secrets"/)
  await program.close()
})

test('an emptyDir is shared, outlives a container, and may be in memory with a limit', async () => {
  const volumes = [
    { name: 'disk', emptyDir: {} },
    { name: 'memory', emptyDir: { medium: 'Memory', sizeLimit: '1Mi' } },
  ] as PodSpec['volumes']
  const volumeMounts = ['disk', 'memory'].map((name) => ({ name, mountPath: `/${name}` }))
  const once = '[ -e /memory/was ] || { touch /memory/was /disk/was; exit 1; }'
  const command = ['sh', '-c', `${once}; ${STAYS}`]
  await run('empty', { volumes, containers: [container({ command, volumeMounts })] })
  await machine.waitForPod('empty', (pod) => isReady(pod) && pod.status?.containerStatuses?.[0]?.restartCount === 1)
  assert.is(await inside('empty', 'ls /disk /memory | grep -c was'), '2')
  assert.match(await inside('empty', 'df -k /memory | tail -n 1'), /^tmpfs +1024 /)
  assert.match(await inside('empty', 'dd if=/dev/zero of=/memory/big bs=1k count=2000 2>&1'), /No space left/)
})

test('the type of a hostPath is checked, and a subPath cannot escape its volume', async () => {
  const path = join(machine.dataDir, 'host')
  const mounts = (type: string, more: object = {}): PodSpec => ({
    volumes: [{ name: 'v', hostPath: { path, type } }],
    containers: [container({ volumeMounts: [{ name: 'v', mountPath: '/v', ...more }] })],
  })
  await machine.createPod('file', mounts('File'))
  const file = await machine.waitForPod('file', (pod) => waiting(pod)?.message)
  const why = `MountVolume.SetUp failed for volume "v" : hostPath type check failed: ${path} is not a file`
  assert.equal(waiting(file), { reason: 'FailedMount', message: why })
  await run('folder', mounts('DirectoryOrCreate', { subPathExpr: 'of-$(KUBERNETES_SERVICE_PORT)' }))
  await inside('folder', 'touch /v/x; ln -s /etc /v/out')
  assert.equal(readdirSync(join(path, 'of-443')), ['out', 'x'])
  await machine.createPod('out', mounts('', { subPath: 'of-443/out' }))
  assert.match(
    waiting(await machine.waitForPod('out', (pod) => waiting(pod)?.message))?.message ?? '',
    /leads out of the volume$/,
  )
})

test('a volume that cannot be mounted is reported in the status and as an Event', async () => {
  const volumes = [{ name: 'data', csi: { driver: 'disks.example' } }] as unknown as PodSpec['volumes']
  await machine.createPod('far', {
    volumes,
    containers: [container({ volumeMounts: [{ name: 'data', mountPath: '/d' }] })],
  })
  const message = 'MountVolume.SetUp failed for volume "data" : csi volumes are not supported'
  assert.equal(waiting(await machine.waitForPod('far', (pod) => waiting(pod)?.message)), {
    reason: 'FailedMount',
    message,
  })
  const isReported = async () =>
    (await machine.admin.list(Event, IN_DEFAULT)).items.some(
      (event) => event.message === message && event.reason === 'FailedMount',
    )
  await until(isReported, { what: 'the Event' })
})

/** An empty registry in the engine's network that reports the credentials it receives. */
const REGISTRY = `require('node:http').createServer(({ headers: { authorization = '' } }, answer) => {
  console.log('asked by ' + Buffer.from(authorization.replace('Basic ', ''), 'base64'))
  answer.writeHead(authorization ? 404 : 401, { 'WWW-Authenticate': 'Basic realm="r"' }).end('{}')
}).listen(5000, '127.0.0.1', () => console.log('ready'))`

test("an image is pulled with the credentials of the pod's ServiceAccount", async () => {
  const { admin, dockerd } = machine
  const inNetwork = ['nsenter', `--net=/proc/${dockerd.pid}/ns/net`, '--']
  await using registry = await startProcess([...inNetwork, process.execPath, '-e', REGISTRY])
  await registry.waitForLine(/^ready$/)
  const logins = JSON.stringify({ auths: { '127.0.0.1:5000': { username: 'anna', password: 'secret' } } })
  const type = 'kubernetes.io/dockerconfigjson'
  await admin.create(
    Secret,
    { metadata: { name: 'corp' }, type, stringData: { '.dockerconfigjson': logins } },
    IN_DEFAULT,
  )
  await admin.create(ServiceAccount, { metadata: { name: 'puller' }, imagePullSecrets: [{ name: 'corp' }] }, IN_DEFAULT)
  const containers = [container({ image: '127.0.0.1:5000/web:1' })]
  await machine.createPod('pulls', { serviceAccountName: 'puller', containers })
  await registry.waitForLine(/^asked by anna:secret$/)
  await machine.waitForPod('pulls', (pod) => /^(ErrImagePull|ImagePullBackOff)$/.test(waiting(pod)?.reason ?? ''))
})

test('a deleted pod leaves nothing behind', async () => {
  const { admin, dockerd, dataDir } = machine
  const { items } = await admin.list(Pod, IN_DEFAULT)
  for (const { metadata } of items) await admin.delete(Pod, metadata.name, { ...IN_DEFAULT, graceSeconds: 1 })
  await until(async () => (await admin.list(Pod, IN_DEFAULT)).items.length === 0, {
    what: 'the pods go',
    timeoutMs: 30_000,
  })
  assert.equal(readdirSync(join(dataDir, 'agent/pods')), [])
  assert.equal((await dockerd.engine.docker.listVolumes()).Volumes ?? [], [])
})

test.run()
