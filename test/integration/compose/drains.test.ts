// deadline: 120 s
/** Drains of a stop-first service. m1 has a real agent and Docker; the drained machines exist only in the API. */
import * as assert from 'uvu/assert'
import { createControllers } from '../../../controllers/main.ts'
import { Machine, Pod } from '../../../crds/index.ts'
import { CONFIG_HASH } from '../../../crds/keys/compose.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { USER_DOCKER_REQUIREMENTS } from '../../support/compose/compose.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { log } from '../../support/log.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { startImageRegistry } from '../../support/pods/image-registry.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const SCOPE = { namespace: 'default' }
const OF_STATUS = { type: 'merge', subresource: 'status' } as const
/** Longer than the test, because its machines send no heartbeats. */
const LEASE_MS = 3_600_000
const TIMEOUT_MS = 30_000

moveToOwnNetwork()
const test = suiteOf('draining a stop-first Compose service', { needs: USER_DOCKER_REQUIREMENTS })
const stopping = new AbortController()
let machine: PodMachine
let controllers: Promise<void>

test.before(async () => {
  machine = await startPodMachine({ network: 'shared' })
  await reportStatus('m1', { allocatable: { pods: '100' } })
  const options = { client: machine.admin, identity: 'test', log, leaseDurationMs: LEASE_MS }
  controllers = createControllers(options).start(stopping.signal)
})
test.after(async () => {
  stopping.abort()
  await controllers
  await machine?.[Symbol.asyncDispose]()
})

async function reportStatus(name: string, status: object): Promise<void> {
  await machine.admin.patch(Machine, name, { ...OF_STATUS, body: { status } })
}

/** Creates a machine with a ready pod, and a ReplicaSet that adopts the pod. All three have this name. */
async function createService(name: string, image: string): Promise<void> {
  const { admin } = machine
  await admin.create(Machine, { metadata: { name }, spec: { unschedulable: true } })
  await reportStatus(name, { conditions: (await admin.get(Machine, 'm1')).status?.conditions })
  const metadata = { labels: { [MANAGED_BY_LABEL]: MANAGED_BY, name }, annotations: { [CONFIG_HASH]: name } }
  const readinessProbe = { exec: { command: ['true'] }, initialDelaySeconds: 3, periodSeconds: 1 }
  const containers = [shell('sleep 1000', { image, imagePullPolicy: 'IfNotPresent', readinessProbe })]
  const spec = { containers, terminationGracePeriodSeconds: 0 } as Pod['spec']
  await admin.create(Pod, { metadata: { ...metadata, name }, spec: { ...spec, nodeName: name } }, SCOPE)
  const status = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] }
  await admin.patch(Pod, name, { ...SCOPE, ...OF_STATUS, body: { status } })
  const setSpec = { selector: { matchLabels: { name } }, template: { metadata, spec } } as ReplicaSet['spec']
  await admin.create(ReplicaSet, { metadata: { name }, spec: setSpec }, SCOPE)
  const isAdopted = async (): Promise<boolean> => (await admin.get(ReplicaSet, name, SCOPE)).status?.readyReplicas === 1
  await until(isAdopted, { what: 'the adoption', timeoutMs: TIMEOUT_MS })
}

test('the image is pulled first, and the command returns when the replacement is ready', async () => {
  await createService('web', BUSYBOX)
  const { code, stdout, stderr } = await runCommand(['drain', 'web', '--timeout', '40s'], machine.server)
  assert.is(code, 0, stdout + stderr)
  const { items } = await machine.admin.list(Pod, { ...SCOPE, labelSelector: 'name=web' })
  assert.equal(items.map(isReady), [true], stdout + stderr)
  assert.match(stdout, /drained: .*\n$/)
  assert.equal((await machine.admin.get(Machine, 'm1')).status?.preparedTemplates, ['default/web'])
})

test('without the registry the container keeps running, unless the destination is too old to pull', async () => {
  const registry = await startImageRegistry()
  await registry[Symbol.asyncDispose]()
  await createService('api', `${registry.host}/api:1`)
  const drain = startCommand(['drain', 'api'], machine.server)
  await drain.waitForOutput(/pod\/default\/api \(m1 cannot pull its image: /, { timeoutMs: TIMEOUT_MS })
  assert.not((await machine.admin.get(Pod, 'api', SCOPE)).metadata.deletionTimestamp)

  await reportStatus('m1', { agentVersion: '0.4.0' })
  const { code, stderr } = await drain.ended
  assert.is(code, 0, stderr)
  assert.match(stderr, /warning: pod\/default\/api-\w+ is not ready on m1/)
})

test.run()
