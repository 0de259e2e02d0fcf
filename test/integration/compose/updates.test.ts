// extended, deadline: 120 s
/** Failures and changes of a deployed Compose project. Compose is real, and the pods are simulated. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Deployment, Namespace, Pod } from '../../../crds/kubernetes/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import {
  ALL_KINDS,
  BROKEN_IMAGE,
  createProject,
  createTenantProject,
  type DeployedProject,
  hasBrokenImage,
  isPodOf,
  VOLUMES,
  WITH_DATA,
} from './deployed-project.ts'

const test = suiteOf('updating a Compose project', { needs: ['compose'] })
let fleet: ControlPlane
let pods: SimulatedPods

test.before(async () => {
  fleet = await startControlPlane()
  pods = simulatePods(fleet.admin)
})
test.before.each(() => {
  pods.hold(hasBrokenImage)
  pods.end(() => undefined)
})
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

test('a running dependency that is not healthy stops its dependent, unless it is optional', async () => {
  const project = await createTenantProject(fleet, 'unhealthy')
  const db = { healthcheck: { test: 'false' } }
  const dependent = (condition: string, required = true) => ({ depends_on: { db: { condition, required } } })
  pods.hold(isPodOf('unhealthy', 'db'))
  project.write({ db, early: dependent('service_started') })
  const command = project.startApply()
  const pod = await until(async () => (await project.pods('db'))[0], { what: 'the pod of db', timeoutMs: 20_000 })
  const body = { status: { phase: 'Running', podIP: '10.244.9.9', podIPs: [{ ip: '10.244.9.9' }] } }
  await fleet.admin.patch(Pod, pod.metadata.name, {
    namespace: 'unhealthy',
    type: 'merge',
    subresource: 'status',
    body,
  })
  assert.is((await command.ended).code, 0, command.stderr())

  project.write({ db, web: dependent('service_healthy') })
  const { stderr } = await project.apply(1, '--timeout 300ms')
  assert.match(stderr, 'service web was not applied, because db did not become healthy')
  project.write({ db, web: dependent('service_healthy', false) })
  assert.match((await project.apply(0, '--timeout 300ms')).stderr, 'its optional dependency db')
  assert.ok((await project.names('deployments')).includes('Deployment/web'))
})

test('--wait accepts a running task and fails for a failed one, which runs again like a changed one', async () => {
  const project = await createTenantProject(fleet, 'tasks')
  const jobUid = async () => (await project.list('jobs'))[0]?.metadata.uid
  project.write({ task: { restart: 'no', command: 'one' } })
  await project.apply(0, '--wait')
  const first = await jobUid()

  pods.end((pod) => (isPodOf('tasks', 'task')(pod) ? 'Failed' : undefined))
  project.write({ task: { restart: 'no', command: 'two' } })
  assert.match((await project.apply(1, '--wait --min-ready 1m')).stderr, /task (has )?failed/)
  const second = await jobUid()
  assert.is.not(second, first)

  pods.end((pod) => (isPodOf('tasks', 'task')(pod) ? 'Succeeded' : undefined))
  await project.apply(0, '--wait')
  const third = await jobUid()
  assert.is.not(third, second)
  await project.apply(0)
  assert.is(await jobUid(), third)
})

test('--atomic reverts a failed migration, and neither it nor the next apply repeats the previous one', async () => {
  const project = await createTenantProject(fleet, 'migration')
  const write = (command: string) =>
    project.write({ task: { command }, web: { depends_on: { task: { condition: 'service_completed_successfully' } } } })
  const successfulRuns = new Set<string | undefined>()
  pods.end((pod) => {
    if (!isPodOf('migration', 'task')(pod)) return undefined
    if (pod.spec.containers[0]?.args?.includes('broken')) return 'Failed'
    successfulRuns.add(pod.metadata.uid)
    return 'Succeeded'
  })
  write('first')
  await project.apply(0, '--wait')

  write('broken')
  const { stderr } = await project.apply(1, '--atomic')
  assert.match(stderr, 'the previous versions are healthy again')

  write('first')
  await project.apply(0, '--wait')
  assert.is(successfulRuns.size, 1)
})

test('a renamed volume is reported, and --volumes keeps the one that has left the file', async () => {
  const project = await createTenantProject(fleet, 'renamed')
  project.write({ db: { volumes: ['old:/data'] } }, { volumes: { old: {} } })
  await project.apply(0)
  project.write({ db: { volumes: ['new:/data'] } }, { volumes: { new: {} } })
  assert.match((await project.apply(0)).stderr, 'the volume pvc/old is no longer mounted')
  assert.match((await project.delete(0, '--volumes')).stderr, 'its volumes: pvc/old')
  assert.equal(await project.names('pvc'), ['PersistentVolumeClaim/old'])

  project.write({ db: { volumes: ['third:/data'] } }, { volumes: { third: {} } })
  assert.match((await project.apply(0)).stderr, 'the volume pvc/old is no longer mounted')
  assert.not.match((await project.apply(0)).stderr, 'no longer mounted')
})

test('the stuck pod of a StatefulSet is replaced by an apply and by an undo', async () => {
  const project = await createTenantProject(fleet, 'stuck')
  const hasPod = (isBroken: boolean) =>
    until(async () => (await project.pods('db')).some((pod) => hasBrokenImage(pod) === isBroken), { what: 'the pod' })
  project.write({ db: { ...WITH_DATA, image: BROKEN_IMAGE } }, VOLUMES)
  await project.apply(0)
  await hasPod(true)
  project.write({ db: WITH_DATA }, VOLUMES)
  await project.apply(0, '--wait')
  for (const isBroken of [true, false]) {
    assert.is((await project.flotilla('undo statefulset/db')).code, 0)
    await hasPod(isBroken)
  }
})

test('a service that changes its kind starts only after its previous pod has stopped', async () => {
  const project = await createTenantProject(fleet, 'kinds')
  project.write({ app: WITH_DATA }, VOLUMES)
  await project.apply(0, '--wait')
  const setFinalizers = (finalizers: string[]) =>
    fleet.admin.patch(Pod, 'app-0', { namespace: 'kinds', type: 'merge', body: { metadata: { finalizers } } })
  await setFinalizers(['example.com/still-writing'])
  project.write({ app: { ...WITH_DATA, restart: 'on-failure' } }, VOLUMES)
  assert.match((await project.apply(1, '--timeout 500ms')).stderr, 'statefulset/kinds/app is gone')
  const command = project.startApply('--wait')
  await command.waitForOutput(/waiting until/, { timeoutMs: 20_000 })
  assert.equal(await project.names('jobs'), [])
  await setFinalizers([])
  assert.is((await command.ended).code, 0, command.stderr())
  assert.equal(await project.names('statefulsets,jobs'), ['Job/app'])
})

test('a removed port disappears, orphans are reported or removed, and inactive profiles are left alone', async () => {
  const project = await createTenantProject(fleet, 'leftovers')
  const debug = { profiles: ['debug'] }
  project.write({ web: { ports: ['7003:80'] }, old: WITH_DATA, debug }, VOLUMES)
  await project.apply(0, '--profile debug')
  project.write({ web: {}, debug })
  const { stderr } = await project.apply(0)
  assert.match(stderr, /service old has left the file.*--remove-orphans/)
  assert.not.match(stderr, 'debug')
  assert.equal(await project.names('services'), ['Service/debug', 'Service/old', 'Service/web'])
  assert.not((await project.names('networkpolicies')).includes('NetworkPolicy/web-published'))

  project.write({ web: {}, renamed: WITH_DATA, debug }, VOLUMES)
  assert.match((await project.apply(1)).stderr, 'old has left the file, but still writes to the volume pvc/data')
  await project.apply(0, '--remove-orphans')
  const expected = ['Deployment/debug', 'Deployment/web', 'PersistentVolumeClaim/data', 'StatefulSet/renamed']
  assert.equal(await project.names('deployments,statefulsets,pvc'), expected)
})

test('a superseded Secret is kept while a rollback or an undo needs it', async () => {
  const project = await createTenantProject(fleet, 'secrets')
  const applyMode = (mode: string) => {
    project.write({ web: { environment: { MODE: mode } }, db: { ...WITH_DATA, environment: { MODE: mode } } }, VOLUMES)
    return project.apply(0, '--wait')
  }
  for (const mode of ['a', 'b']) await applyMode(mode)
  const listSecrets = async () => (await project.names('secrets')).filter((name) => name.includes('-env-'))
  const superseded = await listSecrets()
  await applyMode('c')
  const all = await listSecrets()
  assert.is(all.length, 6)
  project.write({ other: {} })
  await project.apply(0, '--remove-orphans')
  assert.equal(
    await listSecrets(),
    all.filter((name) => !superseded.includes(name)),
  )
})

test('--atomic restores an updated, a replaced and a removed service', async () => {
  const project = await createTenantProject(fleet, 'atomic')
  project.write({ db: WITH_DATA, app: {}, web: { ports: ['7004:80'] }, old: {} }, VOLUMES)
  await project.apply(0, '--atomic --min-ready 0')
  const before = await project.names(ALL_KINDS)
  const db = { ...WITH_DATA, image: BROKEN_IMAGE, environment: { NEW: 'yes' } }
  project.write({ db, app: { restart: 'on-failure' }, web: {} }, VOLUMES)
  const command = await project.startBlockedApply('db', '--atomic --remove-orphans --timeout 6s')
  const { code, stderr } = await command.ended
  assert.is(code, 1)
  assert.match(stderr, /previous versions are healthy again\nerror: the apply failed and was reverted\n/)
  assert.equal(await project.names(ALL_KINDS), before)
  assert.not((await project.pods('db')).some(hasBrokenImage))
})

/** Reports the service's pod as running but not ready. */
async function reportUnready(project: DeployedProject, service: string, restartCount: number): Promise<void> {
  const pod = await until(async () => (await project.pods(service))[0], { what: 'the pod', timeoutMs: 20_000 })
  const { name, namespace = '' } = pod.metadata
  const state = { running: { startedAt: new Date().toISOString() } }
  const container = { name: service, image: 'busybox:1', imageID: '', ready: false, restartCount, state }
  const body = { status: { phase: 'Running', containerStatuses: [container] } }
  await fleet.admin.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body })
}

test('a wait ends before its timeout if the health check runs out of retries, or the service crashes', async () => {
  const project = await createTenantProject(fleet, 'giving-up')
  pods.hold(() => true)
  project.write({ db: { healthcheck: { test: 'false', interval: '100ms', retries: 1 } } })
  const unhealthy = project.startApply('--wait')
  await reportUnready(project, 'db', 0)
  assert.match((await unhealthy.ended).stderr, 'error: service db is unhealthy')

  const crashing = await createTenantProject(fleet, 'crashing')
  crashing.write({ web: {} })
  const command = await crashing.startBlockedApply('web', '--wait')
  await reportUnready(crashing, 'web', 2)
  assert.match((await command.ended).stderr, 'error: service web keeps crashing')
})

test('a new workload waits for the pod of one that was deleted in the background', async () => {
  const project = await createTenantProject(fleet, 'background')
  project.write({ app: {} })
  await project.apply(0, '--wait')
  const name = (await project.pods('app'))[0]?.metadata.name ?? ''
  const setFinalizers = (finalizers: string[]) =>
    fleet.admin.patch(Pod, name, { namespace: 'background', type: 'merge', body: { metadata: { finalizers } } })
  await setFinalizers(['example.com/still-writing'])
  await fleet.admin.delete(Deployment, 'app', { namespace: 'background' })
  assert.match((await project.apply(1, '--timeout 500ms')).stderr, `${name} has not stopped`)
  await setFinalizers([])
  await project.apply(0, '--wait')
})

test('a user with the role edit can deploy to a namespace that an administrator has created', async () => {
  const project = createProject(fleet, 'delegated')
  const kubeconfig = join(project.directory, 'kubeconfig')
  writeFileSync(kubeconfig, (await runCommand(['user', 'create', 'anna', '--role', 'edit'], fleet)).stdout)
  const asUser = `--kubeconfig ${kubeconfig}`
  project.write({ db: WITH_DATA, web: { ports: ['7005:80'], environment: { A: '1' }, depends_on: ['db'] } }, VOLUMES)
  assert.match((await project.apply(1, asUser)).stderr, /namespaces[\s\S]*nothing was changed/)
  await fleet.admin.create(Namespace, { metadata: { name: 'delegated' } })
  await project.apply(0, `${asUser} --wait`)
  project.write({ db: WITH_DATA, web: { environment: { A: '2' } } }, VOLUMES)
  assert.not.match((await project.apply(0, `${asUser} --atomic --min-ready 0`)).stderr, 'Secrets were not deleted')
  await project.delete(0, `${asUser} --volumes`)
  assert.equal(await project.names(ALL_KINDS), [])
})

test.run()
