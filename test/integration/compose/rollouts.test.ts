// deadline: 240 s
/** The server finishes or reverts a Compose deployment whose command has ended. The pods are simulated. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Lease, Namespace, Rollout } from '../../../crds/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { LOCK_NAME } from '../../../lib/domain/compose/names.ts'
import { isFinished } from '../../../lib/domain/rollouts/state.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { createTenant } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { startReceiver } from '../../support/network/receiver.ts'
import { startProcess } from '../../support/processes/process.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until, untilMatches } from '../../support/until.ts'
import { BROKEN_IMAGE, createProject, type DeployedProject, hasBrokenImage, isPodOf } from './deployed-project.ts'

const test = suiteOf('Rollouts of Compose projects', { needs: ['compose'] })
const SLOW = { timeoutMs: 30_000 }
let fleet: ControlPlane
let pods: SimulatedPods

test.before(async () => {
  fleet = await startControlPlane({ recordsChanges: true })
  pods = simulatePods(fleet.admin)
})
test.before.each(() => pods.hold(hasBrokenImage))
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

async function openProject(name: string) {
  const { kubeconfig } = await createTenant(fleet, name)
  return { ...createProject({ ...fleet, kubeconfig }, name), kubeconfig }
}

const release = (version: string, image = 'busybox:1') => ({
  db: { command: version, image },
  web: { command: version, depends_on: ['db'] },
})

/** Resolves once the command waits for the service `db`. */
async function startUp({ directory }: DeployedProject, kubeconfig: string, flags: string) {
  const args = ['compose', '-f', join(directory, 'compose.yaml'), 'up', ...flags.split(' ')]
  const command = await startProcess([process.execPath, BUNDLE, ...args], { env: { KUBECONFIG: kubeconfig } })
  await command.waitForLine(/waiting for db to/, SLOW)
  return command
}

async function readVersions(project: DeployedProject): Promise<string> {
  const deployments = await project.list('deployments')
  return deployments.map(({ metadata, spec }) => `${metadata.name}=${spec.template.spec.containers[0].args}`).join(' ')
}

/** Returns the newest Rollout once all have ended and the project is unlocked. */
async function waitForEnd(project: string, namespace = project): Promise<Rollout> {
  const find = async () => {
    const { items } = await fleet.admin.list(Rollout, { namespace })
    const lease = await fleet.admin.get(Lease, LOCK_NAME, { namespace: project }).catch(ignoreApiError(404))
    const byEnd = items.toSorted((a, b) =>
      String(a.status?.completionTime).localeCompare(String(b.status?.completionTime)),
    )
    return lease === undefined && items.every(isFinished) && byEnd.at(-1)
  }
  return await until(find, { what: `the end of the Rollouts of ${project}`, ...SLOW })
}

test('a killed bad release gets its removed service back, and is reported until the next success', async () => {
  const receiver = await startReceiver()
  try {
    await receiver.addTo(fleet, 'hook', '--after', '0s', '--include-logs')
    const project = await openProject('killed')
    project.write({ ...release('1'), worker: { command: '1' } })
    await project.apply(0)
    project.write(release('2', BROKEN_IMAGE))
    const command = await startUp(project, project.kubeconfig, '--atomic --remove-orphans --wait-timeout 5')
    await command.stop('SIGKILL')

    const { metadata } = await waitForEnd('killed')
    assert.is(await readVersions(project), 'db=1 web=1 worker=1')
    const object = `rollout/killed/${metadata.name}`
    const cause = /deployment\/killed\/db was not healthy; the changes were reverted/
    assert.match((await project.flotilla('status')).stdout, cause)
    const findMessage = () => receiver.messages().find((message) => message.object === object)
    const { text = '' } = await until(findMessage, { what: 'the notification', ...SLOW })
    assert.match(text, cause)
    assert.match(text, 'service web was not applied, because db did not start before the timeout')

    project.write(release('3'))
    await project.apply(0)
    assert.not.match((await project.flotilla('status')).stdout, metadata.name)
    await untilMatches(async () => (await project.flotilla('status --since 1h')).stdout, cause, SLOW)
  } finally {
    await receiver.close()
  }
})

test('without --atomic, Ctrl-C stops a deployment, and a closed terminal does not', async () => {
  const project = await openProject('plain')
  project.write(release('1'))
  await project.apply(0)
  pods.hold(isPodOf('plain', 'db'))
  project.write(release('2'))
  const stopped = await startUp(project, project.kubeconfig, '-d')
  assert.is((await stopped.stop('SIGINT')).code, 130)
  assert.match(stopped.lines.join('\n'), 'interrupted\nthe changes remain applied; the next apply continues from here')
  assert.is(await readVersions(project), 'db=2 web=1')
  await untilMatches(async () => (await project.flotilla('status --since 1h')).stdout, /it was canceled/, SLOW)

  project.write(release('3'))
  const detached = await startUp(project, project.kubeconfig, '-d')
  await detached.stop('SIGHUP')
  const [, name] = /flotilla apply --attach (\S+)/.exec(detached.lines.join('\n')) ?? []
  await fleet.stopControllers()
  fleet.startControllers()
  pods.hold(() => false)
  const attached = await project.flotilla(`apply --attach ${name}`)
  assert.is(attached.code, 0, attached.stderr)
  assert.is(await readVersions(project), 'db=3 web=3')
})

test('a killed first deployment leaves no namespace', async () => {
  const project = createProject(fleet, 'first')
  project.write(release('1', BROKEN_IMAGE))
  const command = await startUp(project, fleet.kubeconfig, '--atomic --wait-timeout 5')
  await command.stop('SIGKILL')
  assert.is((await waitForEnd('first', 'default')).status?.phase, 'Reverted')
  assert.is(await fleet.admin.get(Namespace, 'first').catch(ignoreApiError(404)), undefined)
})

test('the project is unlocked after the user of a running deployment was deleted', async () => {
  const project = await openProject('revoked')
  project.write(release('1', BROKEN_IMAGE))
  const command = await startUp(project, project.kubeconfig, '-d --wait-timeout 5')
  await command.stop('SIGKILL')
  assert.is((await runCommand(['user', 'delete', 'revoked'], fleet)).code, 0)
  assert.is((await waitForEnd('revoked')).status?.phase, 'Failed')
})

test("a hand-written plan reaches no other tenant's project, and an inconsistent one is refused", async () => {
  const victim = await openProject('victim')
  victim.write(release('1'))
  await victim.apply(0)
  const obsolete = (await victim.list('deployments')).map(({ metadata }) => metadata.uid)
  const { kubeconfig } = await createTenant(fleet, 'other')
  const pins = { set: {}, remove: [], previous: {}, isOptional: true }
  const empty = { unchanged: [], services: [], obsolete: [], history: {}, supersededSecrets: [], pins }
  const common = { ...empty, stateDigest: 'any', shared: [0], origin: 'by hand', wait: false, isRollback: false }
  const apply = [{ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'any' } }]
  const create = (project: string, plan: object) => {
    const command = { defaultNamespace: 'other', sources: [], compose: { ...common, project, ...plan } }
    const spec = { project, steps: [{ name: 'all', apply }], command }
    const stdin = JSON.stringify({ apiVersion: 'flotilla.dev/v1', kind: 'Rollout', metadata: { name: 'hand' }, spec })
    return runCommand(['apply', '-f', '-'], { kubeconfig, stdin })
  }
  const service = { name: 'web', workload: 0, resources: [], dependsOn: [], limits: {}, replaced: [] }
  const dependsOn = [{ service: 'db', condition: 'service_started', required: true }]
  for (const [plan, reason] of [
    [{ shared: [7] }, 'it refers to object 7'],
    [{ shared: [] }, 'each object must be shared, or belong to one service'],
    [{ shared: [], services: [{ ...service, dependsOn }] }, 'db, which is not an earlier service'],
    [{ obsolete: ['a', 'a'] }, 'it deletes an object twice'],
    [{ project: 'victim' }, 'spec.project must be the namespace'],
  ] as const)
    assert.match((await create('other', plan)).stderr, reason)

  assert.is((await create('victim', { obsolete })).code, 0)
  assert.match(
    (await runCommand(['apply', '--attach', 'hand'], { kubeconfig })).stderr,
    /Forbidden.*\nnothing was changed/,
  )
  assert.is(await readVersions(victim), 'db=1 web=1')
})

test.run()
