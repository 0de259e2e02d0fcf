// deadline: 90 s
/** `flotilla exec` into the containers of a real Docker engine. */
import * as assert from 'uvu/assert'
import { Namespace, Pod, Service, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('flotilla exec into pods', { needs: ['root', 'docker', 'namespaces'] })
const SHOP = { namespace: 'shop' }
const LABELS = { app: 'db' }
let machine: PodMachine

const container = (name: string, more = {}) =>
  shell('exec sleep 10000', { name, env: [{ name: 'WHO', value: name }], ...more })

function exec(args: string, script: string, stdin = '') {
  const words = ['exec', ...args.split(' '), '--', 'sh', '-c', script]
  return runCommand(words, { kubeconfig: machine.server.kubeconfigPath, stdin })
}

/** No controller runs, so this creates the pods of the StatefulSet. The first never becomes ready. */
async function createDatabase(): Promise<void> {
  const { admin } = machine
  await admin.create(Namespace, { metadata: { name: 'shop' } })
  const template = { metadata: { labels: LABELS }, spec: { containers: [container('db')] } }
  const spec = { selector: { matchLabels: LABELS }, serviceName: 'db', template }
  const { metadata } = await admin.create(StatefulSet, { metadata: { name: 'db' }, spec } as never, SHOP)
  const service = { clusterIP: 'None', selector: LABELS, ports: [{ port: 5432 }] }
  await admin.create(Service, { metadata: { name: 'db' }, spec: service } as never, SHOP)
  const owner = { apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: metadata.uid, controller: true }
  const annotations = { 'kubectl.kubernetes.io/default-container': 'db' }
  for (const [name, probe] of [
    ['db-0', 'false'],
    ['db-1', 'true'],
  ]) {
    const containers = [
      container('proxy'),
      container('db', { readinessProbe: { exec: { command: [probe] }, periodSeconds: 1 } }),
    ]
    const pod = {
      metadata: { name, labels: LABELS, annotations, ownerReferences: [owner] },
      spec: { nodeName: 'm1', terminationGracePeriodSeconds: 0, automountServiceAccountToken: false, containers },
    }
    await admin.create(Pod, pod as never, SHOP)
  }
  const hasStarted = async (): Promise<boolean> => {
    const [first, second] = (await admin.list(Pod, SHOP)).items
    return Boolean(first?.status?.containerStatuses?.every(({ state }) => state?.running) && second && isReady(second))
  }
  await until(hasStarted, { what: 'the pods of the database', timeoutMs: 60_000 })
}

test.before(async () => {
  machine = await startPodMachine()
  await machine.createPod('web', { containers: [container('web'), container('side')] })
  await machine.createPod('done', { containers: [shell('true')], restartPolicy: 'Never' })
  await createDatabase()
  await machine.waitForPod('web', isReady)
  await machine.waitForPod('done', ({ status }) => status?.phase === 'Succeeded')
})
test.after(async () => machine?.[Symbol.asyncDispose]())

test('the two outputs stay separate, and the exit code is that of the command', async () => {
  const result = await exec('pod/web -c side', 'echo $WHO; echo problem >&2; exit 7')
  assert.equal(result, { code: 7, stdout: 'side\n', stderr: 'problem\n' })
})

test('without -c, the first container is used and named', async () => {
  const result = await exec('pod/default/web', 'echo $WHO')
  assert.equal(result, { code: 0, stdout: 'web\n', stderr: 'using container web of pod/web\n' })
})

test('-i passes all of standard input, and its end', async () => {
  const { code, stdout } = await exec('-i pod/web', 'wc -c', 'x'.repeat(300_000))
  assert.equal([code, stdout.trim()], [0, '300000'])
})

test('-t allocates a terminal', async () => {
  const script = 'test -t 0 && test -t 1'
  assert.equal([(await exec('-it pod/web', script)).code, (await exec('-i pod/web', script)).code], [0, 1])
})

test('a workload or a Service selects a ready pod, and its annotated container', async () => {
  for (const reference of ['statefulset/db -n shop', 'sts/shop/db', 'service/db --namespace shop']) {
    const result = await exec(reference, 'echo $WHO $(hostname)')
    assert.equal(result, { code: 0, stdout: 'db db-1\n', stderr: 'using container db of pod/db-1\n' })
  }
})

test('a pod that is not ready can be named', async () => {
  assert.is((await exec('pod/db-0 -n shop -c proxy', 'echo $WHO $(hostname)')).stdout, 'proxy db-0\n')
})

const MISTAKES = [
  ['pod/db-0', 'pods "db-0" not found'],
  ['pod/web -c nope', 'there is no container "nope"; available: web, side'],
  ['pod/done', 'pod/default/done is not running its container; run: flotilla why pod/default/done'],
  ['m1 -c web', '--container requires a pod or a workload'],
  ['configmap/web', 'has no pods or units'],
  ['namespace/shop', 'flotilla get pods -n shop'],
] as const

for (const [args, message] of MISTAKES)
  test(`exec ${args} fails with the cause`, async () => {
    const { code, stdout, stderr } = await exec(args, 'echo ran')
    assert.equal([code, stdout], [1, ''])
    assert.match(stderr, message)
  })

test.run()
