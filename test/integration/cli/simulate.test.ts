// deadline: 180 s
/** `flotilla simulate`, `drain --dry-run` and `rebalance`, against the real controllers. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isWorkloadAvailable } from '../../../controllers/simulated-fleet.ts'
import { Machine, Pod, Unit, UpdatePolicy } from '../../../crds/index.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { isActive, isReady } from '../../../lib/domain/workloads/pod-state.ts'
import type { Finding } from '../../../lib/domain/workloads/simulation.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { firstStatus, simulateUpdateStep } from '../../support/fakes/simulated-update.ts'
import { deployment, listOf, manifest, podSpec, service, serviceUnit } from '../../support/objects/workload-objects.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('simulation and rebalancing')
const RBAC = 'rbac.authorization.k8s.io'
const MACHINES = ['m1', 'm2', 'm3']
const WAIT = { timeoutMs: 15_000 }
let fleet: ControlPlane
let resources: AsyncDisposable[]
let pods: SimulatedPods

const flotilla = (args: string, kubeconfig = fleet.kubeconfig, stdin = '') =>
  runCommand(args.split(' '), { kubeconfig, stdin })
const json = async (args: string, kubeconfig?: string) =>
  JSON.parse((await flotilla(`${args} -o json`, kubeconfig)).stdout)
const apply = async (...objects: object[]) =>
  assert.is((await flotilla('apply -f -', undefined, listOf(objects))).stderr, '')
const places = async () =>
  (await fleet.admin.list(Pod)).items
    .flatMap((pod) => (isActive(pod) && isReady(pod) && pod.spec.nodeName) || [])
    .sort()

test.before.each(async () => {
  resources = []
  fleet = await startControlPlane()
})
test.after.each(async () => {
  for (const each of resources) await each[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

async function addMachine(name: string): Promise<void> {
  await registerSimulatedMachine(fleet.admin, name, { zone: name === 'm1' ? 'a' : 'b' })
  const body = { status: { allocatable: { cpu: '4', pods: '110' } } }
  await fleet.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body })
}

/** Runs `count` pods on m1, and then adds two empty machines. */
async function crowd(count: number, ...objects: object[]): Promise<void> {
  await addMachine('m1')
  pods = simulatePods(fleet.admin)
  resources.push(pods)
  await apply(...objects)
  await until(async () => (await places()).length === count, { what: 'all pods are ready', ...WAIT })
  assert.not.match((await flotilla('status')).stdout, 'cannot lose')
  for (const name of MACHINES.slice(1)) await addMachine(name)
}
const crowdWeb = () => crowd(6, deployment('web', podSpec(), { replicas: 6 }))

async function kubeconfigWith(user: string, ...resources: string[]): Promise<string> {
  const rules = [{ apiGroups: ['*'], resources, verbs: ['list'] }]
  const roleRef = { apiGroup: RBAC, kind: 'ClusterRole', name: user }
  const subjects = [{ apiGroup: RBAC, kind: 'User', name: user }]
  await apply(
    manifest(`${RBAC}/v1`, 'ClusterRole', user, { rules }),
    manifest(`${RBAC}/v1`, 'ClusterRoleBinding', user, { roleRef, subjects }),
  )
  const { url: server, pki } = fleet
  const [path, pair] = [join(tempDir(), 'kubeconfig'), await pki.issueClient({ commonName: user })]
  writeFileSync(path, renderKubeconfig({ server, user, caCertificate: pki.caCertificate, ...pair }))
  return path
}

test('simulate reports moves and outages, within the permissions of the reader, and status notes them', async () => {
  await crowd(
    3,
    deployment('web', podSpec(), { replicas: 2 }),
    deployment('db', podSpec(undefined, {}, { nodeSelector: { zone: 'a' } })),
    service('db'),
  )
  const isComplete = async () => {
    const result = await flotilla('simulate failure m1')
    return result.stdout.includes('service/default/db') && result
  }
  const { code, stdout } = await until(isComplete, { what: 'the Service has its endpoint', ...WAIT })
  assert.is(code, 1)
  assert.match(stdout, /Would be down\n {4}pod\/default\/db-\S+ on m1: 0 of 3 machines/)
  assert.match(stdout, /Would move\n {4}pod\/default\/web-\S+ from m1 to m2\n.* to m3\n/)
  assert.is((await flotilla('simulate failure --zone b')).code, 0)
  assert.equal(
    (await json('simulate failure --each')).results.map(({ ok }: { ok: boolean }) => ok),
    [false, true, true],
  )
  assert.match((await flotilla('simulate update')).stdout, 'Updating m1: not safe')
  assert.match((await flotilla('drain m1 --dry-run')).stdout, /web-\S+ from m1 to m2/)
  assert.is((await fleet.admin.get(Machine, 'm1')).spec?.unschedulable, undefined)
  await until(async () => (await flotilla('status')).stdout.includes('the fleet cannot lose m1 without'), {
    what: 'the notice',
    ...WAIT,
  })

  const [limited, stranger] = [await kubeconfigWith('ann', 'machines'), await kubeconfigWith('bob', 'pods')]
  const { ok, results } = await until(() => json('simulate failure m1', limited), { what: 'the role applies', ...WAIT })
  assert.equal([ok, results[0].findings.map(({ effect }: Finding) => effect)], [false, ['controlPlane', 'hidden']])
  assert.match((await flotilla('drain m1 --dry-run', limited)).stderr, 'warning: you may not list volumes')
  assert.match((await flotilla('simulate failure m1', stranger)).stderr, 'requires permission to list machines')
  for (const [args, message] of [
    ['m9', '"m9" not found'],
    ['--zone x', 'zone=x'],
    ['m1 --each', 'name machines'],
    ['m1 -o yaml', 'Allowed choices are json'],
  ])
    assert.match((await flotilla(`simulate failure ${args}`)).stderr, message as string)
})

test('rebalance lands pods where its dry run said, survives Ctrl-C, and then moves nothing', async () => {
  await crowdWeb()
  const { moves } = await json('rebalance --dry-run')
  assert.equal([moves.length, await places()], [4, Array(6).fill('m1')])
  pods.hold(() => true)
  const interrupted = startCommand(['rebalance'], fleet)
  await until(async () => (await places()).length === 5, { what: 'the first eviction', ...WAIT }).finally(
    interrupted.interrupt,
  )
  assert.equal((await json('rebalance')).moves, [])
  pods.hold(() => false)
  await until(async () => (await places()).length === 6, { what: 'the first replacement', ...WAIT })
  assert.equal((await json('rebalance')).moves, moves.slice(1))
  assert.equal(await places(), ['m1', 'm1', 'm2', 'm2', 'm3', 'm3'])
  assert.is((await flotilla('rebalance')).stdout, 'nothing to move\n')
})

test('rebalance stops at a replacement that does not become ready', async () => {
  await crowdWeb()
  pods.hold(() => true)
  const { code, stderr } = await flotilla('rebalance --timeout 1s')
  assert.equal([code, stderr.includes('no ready replacement'), (await places()).length], [1, true, 5])
})

test('rebalance moves the instances of a Unit between real agents', async () => {
  await fleet.startMachine('m1')
  await apply(serviceUnit('web@.service', 'ExecStart=/bin/sleep infinity', { replicas: 2 }))
  const isSettled = async () => {
    const { items } = await fleet.admin.list(Unit)
    const ready = items.filter((unit) => isWorkloadAvailable({ unit, pod: undefined }))
    return ready.length === 2 && ready.map(({ spec }) => spec.machineName).sort()
  }
  await until(isSettled, { what: 'both instances run', ...WAIT })
  await fleet.startMachine('m2')
  await until(async () => (await json('rebalance')).moves.length > 0, { what: 'a move', ...WAIT })
  assert.equal(await until(isSettled, { what: 'both instances run', ...WAIT }), ['m1', 'm2'])
})

test('an UpdatePolicy refills the machine that its rollout has drained', async () => {
  await crowdWeb()
  const patchStatus = (name: string, status: object) =>
    fleet.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status } })
  for (const name of MACHINES) await patchStatus(name, firstStatus(name))
  await apply(manifest(UpdatePolicy.apiVersion, 'UpdatePolicy', 'os', { spec: { rebalance: true } }))
  assert.is((await flotilla('reboot m1')).code, 0)
  const isRefilled = async () => {
    const machine = await fleet.admin.get(Machine, 'm1')
    const next = simulateUpdateStep(machine, { now: new Date() })
    if (next) await fleet.admin.update(Machine, { ...machine, status: next }, { subresource: 'status' })
    const { status } = await fleet.admin.get(UpdatePolicy, 'os')
    const isOver = machine.status?.bootID === 'm1-2' && !status?.rebalancePending
    return isOver && (await places()).join() === 'm1,m1,m2,m2,m3,m3'
  }
  await until(isRefilled, { what: 'm1 has rebooted and has its share', ...WAIT })
})

test.run()
