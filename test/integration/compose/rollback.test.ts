// extended, deadline: 240 s
/** `compose rollback`, and the flags of `up` and `down` that select services. The pods are simulated. */
import { rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import * as assert from 'uvu/assert'
import { HISTORY_SECRET } from '../../../crds/kubernetes/compose-labels.ts'
import { Deployment, Pod } from '../../../crds/kubernetes/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import {
  BROKEN_IMAGE,
  createTenantProject,
  type DeployedProject,
  hasBrokenImage,
  isPodOf,
  VOLUMES,
  WITH_DATA,
} from './deployed-project.ts'

const test = suiteOf('revisions of a Compose project', { needs: ['compose'] })
const WAIT = '--wait --min-ready 0'
let fleet: ControlPlane
let pods: SimulatedPods

test.before(async () => {
  fleet = await startControlPlane()
  pods = simulatePods(fleet.admin)
  pods.hold(hasBrokenImage)
})
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

/** Returns standard error. A rollback gets only the project's name. */
async function compose(project: DeployedProject, line: string, expectedCode = 0): Promise<string> {
  const selection = line.startsWith('rollback')
    ? `-p ${basename(project.directory)}`
    : `-f ${join(project.directory, 'compose.yaml')}`
  const { code, stdout, stderr } = await project.flotilla(`compose ${selection} ${line}`)
  assert.is(code, expectedCode, stdout + stderr)
  return stderr
}

async function readVersions(project: DeployedProject): Promise<string> {
  const deployments = await project.list('deployments')
  return deployments.map(({ metadata, spec }) => `${metadata.name}=${spec.template.spec.containers[0].args}`).join(' ')
}

test('a rollback restores changed, added and removed services, keeps volumes, and repeats no migration', async () => {
  const project = await createTenantProject(fleet, 'whole')
  const migrations = new Set<string | undefined>()
  pods.end((pod) => {
    if (!isPodOf('whole', 'migrate')(pod)) return undefined
    migrations.add(pod.metadata.uid)
    return 'Succeeded'
  })
  const release = (version: string) => ({
    migrate: { command: version },
    web: {
      environment: { VERSION: version },
      ports: [`710${version}:80`],
      networks: [`net${version}`],
      depends_on: { migrate: { condition: 'service_completed_successfully' } },
    },
  })
  const writeFirst = () =>
    project.write({ ...release('1'), old: { environment: { A: '1' } } }, { networks: { net1: {} } })
  writeFirst()
  await project.apply(0, WAIT)
  assert.match(await compose(project, 'rollback', 1), 'no earlier apply')
  project.write({ ...release('2'), added: WITH_DATA }, { ...VOLUMES, networks: { net2: {} } })
  assert.match((await project.apply(0, '--dry-run')).stderr, 'running services that would restart: web\n')
  assert.match((await project.apply(0, `${WAIT} --remove-orphans`)).stderr, 'will be removed: old\n')
  await compose(project, `up ${WAIT}`)
  assert.is(migrations.size, 3)

  rmSync(join(project.directory, 'compose.yaml'))
  assert.match((await project.flotilla('undo namespace/whole')).stderr, 'flotilla compose -p whole rollback')
  await compose(project, `rollback ${WAIT}`)
  assert.equal(await project.names('statefulsets,pvc'), ['PersistentVolumeClaim/data'])
  writeFirst()
  assert.match((await project.apply(0)).stderr, 'is up to date')
  await compose(project, `rollback ${WAIT}`)
  assert.equal(await project.names('deployments,statefulsets'), ['Deployment/web', 'StatefulSet/added'])
  assert.is(migrations.size, 3)
})

test('failed applies are no revisions, also over a project that has no history', async () => {
  const project = await createTenantProject(fleet, 'failed')
  const write = (command: string, keys = {}) =>
    project.write({ db: { command, ...keys }, web: { command, depends_on: ['db'] } })
  write('1')
  await project.apply(0, WAIT)
  await project.flotilla(`delete secret/${HISTORY_SECRET}`)
  for (const version of ['2', '3']) {
    write(version, { image: BROKEN_IMAGE })
    await project.apply(1, '--timeout 300ms')
  }
  await compose(project, 'rollback --dry-run')
  assert.is(await readVersions(project), 'db=3 web=1')
  await compose(project, `rollback ${WAIT}`)
  assert.is(await readVersions(project), 'db=1 web=1')
})

test('applies that leave a service crashing do not displace the working revision', async () => {
  const project = await createTenantProject(fleet, 'crashing')
  const state = { terminated: { exitCode: 3 } }
  const container = { name: 'web', image: 'busybox:1', imageID: '', ready: false, restartCount: 1, state }
  const body = { status: { containerStatuses: [container] } }
  for (const command of ['good', 'bad', 'worse']) {
    project.write({ web: { command, restart: 'always' } })
    const { stderr } = await project.apply(0, WAIT)
    assert.is(stderr.includes('which left web failing'), command === 'worse')
    if (command === 'good') continue
    for (const { metadata } of await project.pods('web'))
      await fleet.admin.patch(Pod, metadata.name, { namespace: 'crashing', type: 'merge', subresource: 'status', body })
  }
  assert.match(await compose(project, `rollback ${WAIT}`), /will return to the apply of \w+ ago/)
  assert.is(await readVersions(project), 'web=good')
  assert.match(await compose(project, 'rollback', 1), 'no earlier apply')
})

test('a rollback restores stopped services without starting them', async () => {
  const project = await createTenantProject(fleet, 'stopped')
  for (const command of ['1', '2']) {
    project.write({ job: { command, restart: 'no' }, worker: { command, scale: 2, ports: ['7109:80'] } })
    await project.apply(0, WAIT)
  }
  await compose(project, 'stop')
  for (const version of ['1', '2']) {
    assert.match(await compose(project, `rollback ${WAIT} --wait-timeout 20`), 'service worker stays stopped')
    assert.is(await readVersions(project), `worker=${version}`)
    assert.equal(await project.names('pods,jobs'), ['Job/job'])
  }
  await compose(project, `up --no-recreate ${WAIT}`)
  assert.is((await project.names('pods')).length, 3)
})

test('a rollback warns that it stops a running task', async () => {
  const project = await createTenantProject(fleet, 'aborted')
  const web = { depends_on: { migrate: { condition: 'service_completed_successfully' } } }
  pods.end((pod) => (pod.spec.containers[0]?.args?.[0] === 'quick' ? 'Succeeded' : undefined))
  project.write({ migrate: { command: 'quick' }, web })
  await project.apply(0, WAIT)
  project.write({ migrate: { command: 'slow' }, web })
  await project.apply(0)
  const isRunning = async () => (await project.pods('migrate')).some(({ status }) => status?.phase === 'Running')
  await until(isRunning, { what: 'the second migration', timeoutMs: 30_000 })
  assert.match(await compose(project, 'rollback --dry-run'), 'the task migrate is still running and would be stopped')
})

test('a paused service is neither updated nor restarted', async () => {
  const project = await createTenantProject(fleet, 'paused')
  project.write({ web: { command: '1' } })
  await project.apply(0, WAIT)
  await fleet.admin.patch(Deployment, 'web', { namespace: 'paused', type: 'merge', body: { spec: { paused: true } } })
  await project.apply(0)
  project.write({ web: { command: '2' } })
  for (const line of ['up -d', 'restart'])
    assert.match(await compose(project, line, 1), 'kubectl rollout resume deployment/web -n paused')
  assert.is(await readVersions(project), 'web=1')
})

test('up and down change only the selected services, and a forced recreation happens once', async () => {
  const project = await createTenantProject(fleet, 'selected')
  const dependency = { db: { condition: 'service_started', restart: true } }
  const write = (command: string) =>
    project.write({ db: { command }, other: { command }, web: { command, depends_on: dependency } })
  write('1')
  assert.match(await compose(project, 'up wbe', 1), 'no such service: wbe')
  await compose(project, `up web ${WAIT}`)
  assert.is(await readVersions(project), 'db=1 web=1')
  assert.match(await compose(project, `up web --no-deps --force-recreate ${WAIT}`), 'will restart: web\n')
  assert.match(await compose(project, `up web ${WAIT}`), 'is up to date')

  write('2')
  assert.not.match(await compose(project, `up --no-recreate --scale web=2 ${WAIT}`), 'will restart')
  assert.is((await project.pods('web')).length, 2)
  await compose(project, `up web --no-deps ${WAIT}`)
  assert.is(await readVersions(project), 'db=1 other=2 web=2')
  await compose(project, 'down web')
  assert.equal(await project.names('services'), ['Service/db', 'Service/other'])
})

test('--wait does not accept a healthy container that keeps restarting', async () => {
  const project = await createTenantProject(fleet, 'relapse')
  project.write({ web: { restart: 'always', healthcheck: { test: 'true' } } })
  const command = project.flotilla(`apply -f ${project.directory} --wait --timeout 3s`)
  let hasEnded = false
  let restartCount = 0
  const restart = async (): Promise<boolean> => {
    const state = { running: { startedAt: new Date().toISOString() } }
    const container = { name: 'web', image: 'busybox:1', imageID: '', ready: true, restartCount: restartCount++, state }
    const body = { status: { containerStatuses: [container] } }
    for (const { metadata } of await project.pods('web'))
      await fleet.admin.patch(Pod, metadata.name, { namespace: 'relapse', type: 'merge', subresource: 'status', body })
    return hasEnded
  }
  const [{ stderr }] = await Promise.all([
    command.finally(() => {
      hasEnded = true
    }),
    until(restart, { what: 'the end of the apply', timeoutMs: 60_000 }),
  ])
  assert.match(stderr, /error: service web did not (stay up|become healthy)/)
})

test('a rollback does not succeed while a replaced container still runs', async () => {
  const project = await createTenantProject(fleet, 'lingering')
  for (const command of ['1', '2']) {
    project.write({ web: { command, restart: 'always', scale: 2 } })
    await project.apply(0, WAIT)
  }
  const body = { metadata: { finalizers: ['example.com/slow-shutdown'] } }
  for (const { metadata } of (await project.pods('web')).filter((pod) => !pod.metadata.deletionTimestamp))
    await fleet.admin.patch(Pod, metadata.name, { namespace: 'lingering', type: 'merge', body })
  const output = await compose(project, `rollback ${WAIT} --wait-timeout 10`, 1)
  assert.match(output, 'service web did not stop its previous containers')
  assert.not.match(output, 'is back at its previous apply')
})

test('"start" skips a task that a rollback has restored without running it', async () => {
  const project = await createTenantProject(fleet, 'skipped')
  pods.end((pod) => (isPodOf('skipped', 'migrate')(pod) ? 'Succeeded' : undefined))
  for (const version of ['1', '2']) {
    project.write({ migrate: { command: version, restart: 'no' } })
    await project.apply(0)
    await until(async () => (await project.flotilla('compose -p skipped ps -a')).stdout.includes('Exited (0)'), {
      what: 'the task',
    })
  }
  await compose(project, `rollback ${WAIT}`)
  assert.match(await compose(project, 'start --wait --wait-timeout 5'), 'service migrate skipped')
})

test.run()
