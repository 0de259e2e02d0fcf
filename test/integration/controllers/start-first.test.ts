// deadline: 90 s
/** Drains of a Deployment's only replica, with real controllers and simulated machines. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Deployment, EndpointSlice, Pod } from '../../../crds/kubernetes/index.ts'
import { isPodAvailable } from '../../../lib/domain/workloads/pod-state.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { until } from '../../support/until.ts'
import { createMachines } from './dns-fleet.ts'

const test = suite('draining a single replica')
const SCOPE = { namespace: 'default' }
const TIMEOUT = { timeoutMs: 30_000 }
let fleet: ControlPlane
let agents: SimulatedPods

test.before(async () => {
  fleet = await startControlPlane()
  await createMachines(fleet, [1, 2])
  agents = simulatePods(fleet.admin, { onlyBound: true })
})
test.after(async () => {
  await agents[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})
test.after.each(async () => {
  agents.hold(() => false)
  await runCommand(['uncordon', 'm1', 'm2'], fleet)
  await fleet.admin.delete(Deployment, 'web', SCOPE)
  await until(async () => (await listPods()).length === 0, { what: 'no pods', ...TIMEOUT })
})

async function listPods(): Promise<readonly Pod[]> {
  return (await fleet.admin.list(Pod, SCOPE)).items
}

/** Returns the only pod and its machine. */
async function deploy(strategy?: object): Promise<{ readonly name: string; readonly machine: string }> {
  const labels = { app: 'web' }
  const containers = [{ name: 'web', image: 'web', readinessProbe: { tcpSocket: { port: 80 } } }]
  const spec = { strategy, selector: { matchLabels: labels }, template: { metadata: { labels }, spec: { containers } } }
  await fleet.admin.create(Deployment, { metadata: { name: 'web' }, spec: spec as Deployment['spec'] }, SCOPE)
  const pod = await until(async () => (await listPods()).find(isPodAvailable), { what: 'a ready pod', ...TIMEOUT })
  const endpoints = [{ addresses: ['10.244.1.2'], targetRef: { kind: 'Pod', ...SCOPE, name: pod.metadata.name } }]
  const metadata = { name: pod.metadata.name, labels: { 'kubernetes.io/service-name': pod.metadata.name } }
  await fleet.admin.create(EndpointSlice, { metadata, addressType: 'IPv4', endpoints }, SCOPE)
  return { name: pod.metadata.name, machine: pod.spec.nodeName ?? '' }
}

async function listAvailable(): Promise<string[]> {
  return (await listPods()).filter(isPodAvailable).map(({ metadata }) => metadata.name)
}

test('the pod serves until its replacement is ready, as the dry run predicts', async () => {
  const { name, machine } = await deploy()
  assert.not.match((await runCommand(['drain', machine, '--dry-run'], fleet)).stdout, 'interrupted')
  agents.hold(() => true)
  const drain = startCommand(['drain', machine], fleet)
  await drain.waitForOutput(/replacement is not ready yet; see "flotilla why pod\/default\/web-/, TIMEOUT)
  assert.equal(await listAvailable(), [name])
  agents.hold(() => false)
  assert.is((await drain.ended).code, 0)
  assert.equal(
    (await listPods()).map((pod) => [isPodAvailable(pod), pod.spec.nodeName === machine]),
    [[true, false]],
  )
})

test('canceling the drain removes a replacement that never became ready', async () => {
  const { name, machine } = await deploy()
  agents.hold(() => true)
  const drain = startCommand(['drain', machine], fleet)
  await drain.waitForOutput(/replacement is not ready yet/, TIMEOUT)
  await runCommand(['uncordon', machine], fleet)
  await drain.ended
  await until(async () => (await listPods()).length === 1, { what: 'one pod', ...TIMEOUT })
  assert.equal(await listAvailable(), [name])
})

test('with Recreate the pod stops first, as the dry run predicts', async () => {
  const { machine } = await deploy({ type: 'Recreate' })
  assert.match((await runCommand(['drain', machine, '--dry-run'], fleet)).stdout, 'Would be interrupted')
  agents.hold(() => true)
  assert.is((await runCommand(['drain', machine, '--timeout', '30s'], fleet)).code, 0)
  assert.equal(await listAvailable(), [])
})

test('the drain finishes if no machine can run the replacement', async () => {
  const { machine } = await deploy()
  await runCommand(['cordon', 'm1', 'm2'], fleet)
  assert.is((await runCommand(['drain', machine, '--timeout', '30s'], fleet)).code, 0)
  assert.equal(await listAvailable(), [])
})

test.run()
