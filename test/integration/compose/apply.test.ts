// deadline: 120 s
/** `apply -f compose.yaml` and `delete -f` over the life of a project. Compose is real, and the pods are simulated. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import { Namespace, PersistentVolume, Pod } from '../../../crds/kubernetes/index.ts'
import { runCommand } from '../../support/cli.ts'
import { writeFiles } from '../../support/compose.ts'
import { type ControlPlane, startControlPlane } from '../../support/control-plane.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import type { Json } from '../../support/raw-api.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { BROKEN_IMAGE, createProject, type DeployedProject, hasBrokenImage, isPodOf } from './deployed-project.ts'

const test = suiteOf('applying a Compose project', { needs: ['compose'] })
const VOLUMES = { volumes: { data: {} } }
const WITH_DATA = { volumes: ['data:/data'] }
const ALL = 'deployments,statefulsets,jobs,services,networkpolicies,secrets,pvc'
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

async function podUids(project: DeployedProject, ...services: string[]): Promise<string[]> {
  const lists = await Promise.all(services.map(project.pods))
  return lists.map((list) => list.map(({ metadata }) => metadata.uid).join())
}

async function namespaceExists(name: string): Promise<boolean> {
  return (await fleet.admin.list(Namespace)).items.some(({ metadata }) => metadata.name === name)
}

async function waitingFor(project: DeployedProject, service: string, flags: string) {
  const command = project.startApply(flags)
  await command.waitForOutput(new RegExp(`waiting for ${service} to`), { timeoutMs: 20_000 })
  return command
}

test('a dry run prints objects that apply as manifests, and creates no namespace', async () => {
  const project = createProject(fleet, 'printed')
  project.write({ db: WITH_DATA, web: { ports: ['7001:80'] } }, VOLUMES)
  const { stdout } = await project.apply(0, '--dry-run -o yaml')
  assert.not(await namespaceExists('printed'))
  const kinds = parse(stdout).items.map(({ kind }: Json) => kind)
  for (const kind of ['Namespace', 'PersistentVolumeClaim', 'StatefulSet', 'Deployment'])
    assert.ok(kinds.includes(kind))
  assert.is((await runCommand(['apply', '-f', '-'], { ...fleet, stdin: stdout })).code, 0)
  await project.apply(0, '--wait')
})

test('an unchanged project writes nothing, and only changed services and their dependents restart', async () => {
  const project = createProject(fleet, 'my_shop', { 'large.conf': 'x'.repeat(600_000) })
  const services = (mode: string) => ({
    db: { ...WITH_DATA, environment: { MODE: mode } },
    web: { ports: ['7002:80', '81'], depends_on: ['db'], volumes: ['./large.conf:/etc/large.conf:ro'] },
    worker: { depends_on: { db: { condition: 'service_started', restart: true } } },
  })
  project.write(services('slow'), VOLUMES)
  await project.apply(0, '--wait')
  const versions = async () => (await project.list(ALL)).map(({ metadata }) => metadata.resourceVersion)
  const [before, uids] = [await versions(), await podUids(project, 'db', 'web', 'worker')]
  const { stdout } = await project.apply(0, '--wait')
  assert.not.match(stdout, /created|configured|deleted/)
  assert.equal(await versions(), before)

  project.write(services('fast'), VOLUMES)
  await project.apply(0, '--wait')
  const kept = (await podUids(project, 'db', 'web', 'worker')).map((uid, index) => uid === uids[index])
  assert.equal(kept, [false, true, false])
})

test('services start in dependency order, and an interrupted apply continues', async () => {
  const project = createProject(fleet, 'ordered')
  project.write({
    db: {},
    cache: {},
    migrate: { depends_on: { db: { condition: 'service_healthy' } } },
    web: { depends_on: { migrate: { condition: 'service_completed_successfully' } } },
  })
  pods.hold(isPodOf('ordered', 'db'))
  const first = await waitingFor(project, 'db', '')
  assert.equal(await project.names('deployments,jobs'), ['Deployment/cache', 'Deployment/db'])
  assert.is((await first.interrupt()).code, 130)

  pods.hold(() => false)
  const second = await waitingFor(project, 'migrate', '--wait')
  assert.equal(await project.names('deployments,jobs'), ['Deployment/cache', 'Deployment/db', 'Job/migrate'])
  pods.end((pod) => (isPodOf('ordered', 'migrate')(pod) ? 'Succeeded' : undefined))
  assert.is((await second.ended).code, 0, second.stderr())
  assert.is((await project.pods('web')).length, 1)
})

test('a running dependency that is not healthy stops its dependent, unless it is optional', async () => {
  const project = createProject(fleet, 'unhealthy')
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
  const project = createProject(fleet, 'tasks')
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

test('the stuck pod of a StatefulSet is replaced by an apply and by an undo', async () => {
  const project = createProject(fleet, 'stuck')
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
  const project = createProject(fleet, 'kinds')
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
  const project = createProject(fleet, 'leftovers')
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
  const project = createProject(fleet, 'secrets')
  const applyMode = (mode: string) => {
    project.write({ web: { environment: { MODE: mode } }, db: { ...WITH_DATA, environment: { MODE: mode } } }, VOLUMES)
    return project.apply(0, '--wait')
  }
  for (const mode of ['a', 'b']) await applyMode(mode)
  const superseded = await project.names('secrets')
  await applyMode('c')
  const all = await project.names('secrets')
  assert.is(all.length, 6)
  project.write({ other: {} })
  await project.apply(0, '--remove-orphans')
  assert.equal(
    await project.names('secrets'),
    all.filter((name) => !superseded.includes(name)),
  )
})

test('environment values are not shown, even if a command contains them', async () => {
  const project = createProject(fleet, 'values')
  const applyValue = async (value: string, flags: string): Promise<string> => {
    writeFiles(project.directory, { '.env': `WORD=${value}\n` })
    const { stdout, stderr } = await project.apply(0, flags)
    return stdout + stderr
  }
  project.write({ web: { environment: { WORD: '$WORD' } } })
  const printed = await applyValue('hunter-0', '-o yaml')
  assert.match(printed, 'kind: Secret')
  assert.not.match(printed, Buffer.from('hunter-0').toString('base64'))

  project.write({
    web: { environment: { WORD: '$WORD' }, command: ['serve', '$WORD'], healthcheck: { test: 'x $WORD' } },
  })
  const outputs = [printed, await applyValue('hunter-1', ''), await applyValue('hunter-2', '--dry-run')]
  outputs.push(await applyValue('hunter-2', '--wait'))
  const readEvents = async () => (await project.flotilla('get events -o yaml')).stdout
  await until(async () => (await readEvents()).includes('.args[1]'), { what: 'the Event of the edit' })
  const { revisions } = JSON.parse((await project.flotilla('history deployment/web -o json')).stdout)
  const why = await runCommand(['why', 'deployment/values/web'], fleet)
  outputs.push(await readEvents(), why.stdout, ...revisions.map(({ summary }: Json) => summary))
  assert.not.match(outputs.join('\n'), 'hunter')
})

test('--atomic restores an updated, a replaced and a removed service', async () => {
  const project = createProject(fleet, 'atomic')
  project.write({ db: WITH_DATA, app: {}, web: { ports: ['7004:80'] }, old: {} }, VOLUMES)
  await project.apply(0, '--atomic --min-ready 0')
  const before = await project.names(ALL)
  const db = { ...WITH_DATA, image: BROKEN_IMAGE, environment: { NEW: 'yes' } }
  project.write({ db, app: { restart: 'on-failure' }, web: {} }, VOLUMES)
  const command = await waitingFor(project, 'db', '--atomic --remove-orphans --timeout 6s')
  const { code, stderr } = await command.ended
  assert.is(code, 1)
  assert.match(stderr, /previous versions are healthy again\nerror: the apply failed and was reverted\n/)
  assert.equal(await project.names(ALL), before)
  assert.not((await project.pods('db')).some(hasBrokenImage))
})

test('a volume outlasts a failed first --atomic and a delete, and only --volumes deletes it', async () => {
  const project = createProject(fleet, 'data', { 'site.conf': 'listen 80' })
  const web = { depends_on: ['db'], volumes: ['./site.conf:/etc/site.conf:ro'] }
  project.write({ db: { ...WITH_DATA, image: BROKEN_IMAGE }, web }, VOLUMES)
  const command = await waitingFor(project, 'db', '--atomic')
  const [claim] = await project.list('pvc')
  const { accessModes, storageClassName, resources } = claim.spec
  const claimRef = { namespace: 'data', name: 'data' }
  const spec = {
    accessModes,
    storageClassName,
    capacity: resources.requests,
    claimRef,
    hostPath: { path: '/srv/data' },
  }
  await fleet.admin.create(PersistentVolume, { metadata: { name: 'data' }, spec })
  await until(async () => (await project.list('pvc'))[0].spec.volumeName, { what: 'the claim to be bound' })
  assert.match((await command.interrupt()).stderr, 'persistentvolumeclaim/data/data kept')
  assert.equal(await project.names(ALL), ['PersistentVolumeClaim/data'])

  project.write({ db: WITH_DATA, web }, VOLUMES)
  await project.apply(0)
  rmSync(join(project.directory, 'site.conf'))
  const { stdout, stderr } = await project.delete(0)
  assert.match(stdout, /"web" deleted[\s\S]*statefulset.apps "db" deleted/)
  assert.match(stderr, 'kept the namespace data and its volumes: pvc/data')
  assert.equal(await project.names(`${ALL},pods`), ['PersistentVolumeClaim/data'])
  assert.is((await project.list('pvc'))[0].metadata.uid, claim.metadata.uid)

  await project.delete(0, '--volumes')
  assert.not(await namespaceExists('data'))
  assert.match((await project.delete(1)).stderr, 'the project data is not deployed')
})

test.run()
