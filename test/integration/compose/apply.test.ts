// deadline: 120 s
/** `apply -f compose.yaml` and `delete -f` over the life of a project. Compose is real, and the pods are simulated. */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import { Namespace, PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import type { Json } from '../../support/api/raw-api.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { writeFiles } from '../../support/compose/compose.ts'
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

const test = suiteOf('applying a Compose project', { needs: ['compose'] })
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
  const project = await createTenantProject(fleet, 'my_shop', { 'large.conf': 'x'.repeat(600_000) })
  const services = (mode: string) => ({
    db: { ...WITH_DATA, environment: { MODE: mode } },
    web: { ports: ['7002:80', '81'], depends_on: ['db'], volumes: ['./large.conf:/etc/large.conf:ro'] },
    worker: { depends_on: { db: { condition: 'service_started', restart: true } } },
  })
  project.write(services('slow'), VOLUMES)
  await project.apply(0, '--wait')
  const versions = async () => (await project.list(ALL_KINDS)).map(({ metadata }) => metadata.resourceVersion)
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
  const project = await createTenantProject(fleet, 'ordered')
  project.write({
    db: {},
    cache: {},
    migrate: { depends_on: { db: { condition: 'service_healthy' } } },
    web: { depends_on: { migrate: { condition: 'service_completed_successfully' } } },
  })
  pods.hold(isPodOf('ordered', 'db'))
  const first = await project.startBlockedApply('db', '')
  assert.equal(await project.names('deployments,jobs'), ['Deployment/cache', 'Deployment/db'])
  assert.is((await first.interrupt()).code, 130)

  pods.hold(() => false)
  const second = await project.startBlockedApply('migrate', '--wait')
  assert.equal(await project.names('deployments,jobs'), ['Deployment/cache', 'Deployment/db', 'Job/migrate'])
  pods.end((pod) => (isPodOf('ordered', 'migrate')(pod) ? 'Succeeded' : undefined))
  assert.is((await second.ended).code, 0, second.stderr())
  assert.is((await project.pods('web')).length, 1)
})

test('a volume outlasts a failed first --atomic and a delete, and only --volumes deletes it', async () => {
  const project = createProject(fleet, 'data', { 'site.conf': 'listen 80' })
  const web = { depends_on: ['db'], volumes: ['./site.conf:/etc/site.conf:ro'] }
  project.write({ db: { ...WITH_DATA, image: BROKEN_IMAGE }, web }, VOLUMES)
  const command = await project.startBlockedApply('db', '--atomic')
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
  assert.equal(await project.names(ALL_KINDS), ['PersistentVolumeClaim/data'])

  project.write({ db: WITH_DATA, web }, VOLUMES)
  await project.apply(0)
  rmSync(join(project.directory, 'site.conf'))
  const { stdout, stderr } = await project.delete(0)
  assert.match(stdout, /"web" deleted[\s\S]*statefulset.apps "db" deleted/)
  assert.match(stderr, 'kept the namespace data and its volumes: pvc/data')
  assert.equal(await project.names(`${ALL_KINDS},pods`), ['PersistentVolumeClaim/data'])
  assert.is((await project.list('pvc'))[0].metadata.uid, claim.metadata.uid)

  await project.delete(0, '--volumes')
  assert.not(await namespaceExists('data'))
  assert.match((await project.delete(1)).stderr, 'the project data is not deployed')
})

test('down, delete and stop affect only the active services of their files', async () => {
  const tools = {
    services: { adminer: { image: 'busybox:1', volumes: ['data:/data:ro', 'own:/own'] } },
    volumes: { data: {}, own: {} },
  }
  const project = await createTenantProject(fleet, 'second', { 'tools.yaml': JSON.stringify(tools) })
  const compose = async (file: string, line: string): Promise<string> => {
    const { code, stderr } = await project.flotilla(`compose -f ${join(project.directory, file)} ${line}`)
    assert.is(code, 0, stderr)
    return stderr
  }
  const applyTools = async () =>
    assert.is((await project.flotilla(`apply -f ${join(project.directory, 'tools.yaml')}`)).code, 0)
  const listServices = async () =>
    (await project.list('deployments,statefulsets')).map(({ metadata }) => metadata.name).toSorted()
  project.write({ db: WITH_DATA, debug: { profiles: ['debug'] } }, VOLUMES)
  await project.apply(0, '--profile debug')
  const policies = await project.names('networkpolicies')
  await applyTools()
  assert.match(await compose('tools.yaml', 'stop'), 'service db skipped; it is not in these files')
  const notes = await compose('tools.yaml', 'down -v')
  assert.match(notes, 'kept the service db, which is not in these files')
  assert.match(notes, 'kept the volume data, which service db uses')
  assert.equal(await listServices(), ['db', 'debug'])
  assert.equal((await project.list('statefulsets'))[0].spec.replicas, 1)
  assert.equal(await project.names('networkpolicies,pvc'), [...policies, 'PersistentVolumeClaim/data'])

  await applyTools()
  assert.match((await project.delete(0)).stderr, 'kept the service debug, whose profile is not active')
  assert.equal(await listServices(), ['adminer', 'debug'])
  await project.delete(0, '--remove-orphans')
  assert.equal(await listServices(), ['debug'])
  await compose('compose.yaml', '--profile * down -v')
  assert.equal(await project.names(ALL_KINDS), ['PersistentVolumeClaim/own'])
  await compose('tools.yaml', 'down -v')
  assert.equal(await project.names(ALL_KINDS), [])
})

test('env files are read with bare CR line ends, and in UTF-16', async () => {
  const project = await createTenantProject(fleet, 'encodings')
  project.write({ web: { image: 'busybox:$TAG', env_file: ['.env', { path: 'absent.env', required: false }] } })
  const contents = [
    (tag: number) => `# the user's settings\rTAG=${tag}\rKEY="a\rb"\r`,
    (tag: number) => `TAG=${tag}\rKEY="a\nb"\n`,
    (tag: number) => Buffer.from(`\ufeffTAG=${tag}\r\nKEY="a\nb"\r\n`, 'utf16le'),
  ]
  for (const [tag, format] of contents.entries()) {
    writeFileSync(join(project.directory, '.env'), format(tag))
    await project.apply(0)
    const [container] = (await project.list('deployments'))[0].spec.template.spec.containers
    const [secret] = (await project.list('secrets')).filter(
      ({ metadata }) => metadata.name === container.envFrom[0].secretRef.name,
    )
    assert.is(container.image, `busybox:${tag}`)
    assert.equal(secret.data, { KEY: btoa('a\nb'), TAG: btoa(String(tag)) })
  }
  const { stdout, stderr } = await project.flotilla(
    `compose -f ${join(project.directory, 'compose.yaml')} ps --services`,
  )
  assert.is(stdout, 'web\n', stderr)
})

test('environment values are not shown, even if a command contains them', async () => {
  // The server stops recording single edits after a burst of them, such as those of the other tests.
  await using fleet = await startControlPlane({ controllers: false })
  const project = await createTenantProject(fleet, 'values')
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
  outputs.push(await applyValue('hunter-2', ''))
  const readEvents = async () => (await project.flotilla('get events -o yaml')).stdout
  await until(async () => (await readEvents()).includes('.secretRef.name'), { what: 'the Event of the edit' })
  const { revisions } = JSON.parse((await project.flotilla('history deployment/web -o json')).stdout)
  const why = await runCommand(['why', 'deployment/values/web'], fleet)
  outputs.push(await readEvents(), why.stdout, ...revisions.map(({ summary }: Json) => summary))
  assert.not.match(outputs.join('\n'), 'hunter')
})

test.run()
