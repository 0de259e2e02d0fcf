// extended, deadline: 120 s
/** What the controllers and an apply do with a service that has exited. Compose is real, and the pods are simulated. */
import * as assert from 'uvu/assert'
import { DATA_REPLACED_AT } from '../../../crds/keys/volumes.ts'
import { EXITED_CONDITION, INTERRUPTED_CONDITION } from '../../../crds/keys/workloads.ts'
import { PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import { listExits } from '../../../lib/domain/workloads/exits.ts'
import { isPodAvailable } from '../../../lib/domain/workloads/pod-state.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { createTenantProject, type DeployedProject, VOLUMES, WITH_DATA } from './deployed-project.ts'

const test = suiteOf('exited Compose services', { needs: ['compose'] })
const timeoutMs = 20_000
let fleet: ControlPlane
let pods: SimulatedPods

test.before(async () => {
  fleet = await startControlPlane()
  pods = simulatePods(fleet.admin)
})
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

function waitForRunning(project: DeployedProject, service: string, count = 1): Promise<[Pod, ...Pod[]]> {
  const find = async () => {
    const running = (await project.pods(service)).filter(isPodAvailable)
    return running.length === count && (running as [Pod, ...Pod[]])
  }
  return until(find, { what: `${count} running pods of ${service}`, timeoutMs })
}

async function report({ metadata: { name, namespace = '' } }: Pod, status: object): Promise<void> {
  await fleet.admin.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body: { status } })
}

function secondsAgo(seconds: number): string {
  return new Date(Date.now() - seconds * 1_000).toISOString()
}

async function exit(
  project: DeployedProject,
  service: string,
  exitCode: number,
  { running = 1, age = 0 } = {},
): Promise<Pod> {
  const [pod] = await waitForRunning(project, service, running)
  await reportExit(pod, service, exitCode, age)
  return pod
}

async function reportExit(pod: Pod, service: string, exitCode: number, age = 0): Promise<void> {
  const state = { terminated: { exitCode, startedAt: secondsAgo(3_600), finishedAt: secondsAgo(age) } }
  await report(pod, {
    phase: exitCode === 0 ? 'Succeeded' : 'Failed',
    conditions: [{ type: EXITED_CONDITION, status: 'True' }],
    containerStatuses: [{ name: service, image: 'busybox:1', imageID: '', ready: false, restartCount: 0, state }],
  })
}

test('an exit outlasts its pod, and an apply repeats only a failure', async () => {
  const project = await createTenantProject(fleet, 'ended')
  project.write({ seed: WITH_DATA, setup: {}, web: {} }, VOLUMES)
  await project.apply(0)
  const exited = [await exit(project, 'seed', 0), await exit(project, 'setup', 0), await exit(project, 'web', 3)]
  const areRecorded = async () =>
    (await project.list('deployments,statefulsets')).every((each) => listExits(each).length === 1)
  await until(areRecorded, { what: 'the exits are recorded', timeoutMs })
  for (const { metadata } of exited) await fleet.admin.delete(Pod, metadata.name, { namespace: 'ended' })
  const { stdout } = await project.flotilla('status')
  assert.match(stdout, /exited with code 3.*flotilla compose .*start web/)
  assert.not.match(stdout, /seed|setup/)

  await project.apply(0)
  await waitForRunning(project, 'web')
  assert.match((await project.apply(0)).stderr, 'is up to date')
  assert.equal([await project.pods('seed'), await project.pods('setup')], [[], []])
})

test('an apply repeats a task after a restore, but not after one into a copy', async () => {
  const namespace = 'restored'
  const project = await createTenantProject(fleet, namespace)
  project.write({ seed: WITH_DATA }, VOLUMES)
  await project.apply(0)
  await exit(project, 'seed', 0, { age: 600 })
  const metadata = { annotations: { [DATA_REPLACED_AT]: secondsAgo(60) } }
  const { spec } = await fleet.admin.get(PersistentVolumeClaim, 'data', { namespace })
  await fleet.admin.create(PersistentVolumeClaim, { metadata: { ...metadata, name: 'copy' }, spec }, { namespace })
  assert.match((await project.apply(0)).stderr, 'is up to date')

  await fleet.admin.patch(PersistentVolumeClaim, 'data', { namespace, type: 'merge', body: { metadata } })
  await project.apply(0)
  await waitForRunning(project, 'seed')
})

test('--wait accepts code 0 from a seed, but not from a server', async () => {
  const project = await createTenantProject(fleet, 'awaited')
  pods.hold(({ metadata }) => metadata.namespace === 'awaited')
  const exitDuringWait = async (service: string) => {
    const command = await project.startBlockedApply(service, '--wait')
    const pod = await until(async () => (await project.pods(service))[0], { what: `a pod of ${service}`, timeoutMs })
    await reportExit(pod, service, 0)
    return command.ended
  }
  project.write({ seed: {} })
  assert.is((await exitDuringWait('seed')).code, 0)
  project.write({ seed: {}, web: { expose: ['80'] } })
  const { code, stderr } = await exitDuringWait('web')
  assert.is(code, 1)
  assert.match(stderr, 'service web exited with code 0')
})

test("a Job's containers are added, fail and start again independently", async () => {
  const project = await createTenantProject(fleet, 'replicas')
  project.write({ worker: { restart: 'no' } })
  await project.apply(0)
  const [first] = await waitForRunning(project, 'worker')
  project.write({ worker: { restart: 'no', scale: 2 } })
  await project.apply(0)
  const isRunning = async ({ metadata: { uid } }: Pod) =>
    (await waitForRunning(project, 'worker', 2)).some(({ metadata }) => metadata.uid === uid)
  assert.ok(await isRunning(first))

  await exit(project, 'worker', 1, { running: 2 })
  const [survivor] = await waitForRunning(project, 'worker')
  await project.apply(0)
  assert.ok(await isRunning(survivor))
})

test('a failure during the displacement of another service is retried, and an earlier one is not', async () => {
  const project = await createTenantProject(fleet, 'displaced')
  project.write({ db: {}, earlier: {}, web: {}, worker: { restart: 'no' } })
  await project.apply(0)
  const [db] = await waitForRunning(project, 'db')
  const earlier = await exit(project, 'earlier', 1, { age: 600 })
  for (const service of ['web', 'worker']) await exit(project, service, 1, { age: 10 })
  const interruption = { type: INTERRUPTED_CONDITION, status: 'True', lastTransitionTime: secondsAgo(120) }
  await report(db, { conditions: [...(db.status?.conditions ?? []), interruption] })

  for (const service of ['web', 'worker']) await waitForRunning(project, service)
  assert.equal(
    (await project.pods('earlier')).map(({ metadata }) => metadata.uid),
    [earlier.metadata.uid],
  )
})

test.run()
