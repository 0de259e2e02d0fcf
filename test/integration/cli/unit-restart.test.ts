// deadline: 90 s
/** `flotilla restart` of units, with the controllers and an agent that runs real processes. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Unit } from '../../../crds/unit/unit.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { isUnitAvailable } from '../../../lib/domain/workloads/unit-state.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { connectAsMachine } from '../../support/api/machine-client.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { createCountingSet } from '../../support/objects/counting-set.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { commandsFor, SLEEP, unit } from './atomic-manifests.ts'

const test = suite('flotilla restart of units')
let fleet: ControlPlane
const { apply, flotilla } = commandsFor(() => fleet)

test.before(async () => {
  fleet = await startControlPlane()
  await fleet.startMachine('m1')
})
test.after(() => fleet[Symbol.asyncDispose]())

test('a restart continues after Ctrl-C, shows in the status, and can be followed again', async () => {
  const set = await createCountingSet(fleet.admin, 'web')
  const release = set.obstruct(2, 'hang')
  const first = startCommand(['restart', set.name], fleet)
  await first.waitForOutput(/web@1.service restarted on m1: active \(running\), process \d+ -> \d+/)
  assert.match((await first.interrupt()).stderr, 'to cancel it: flotilla restart web@.service --cancel')
  assert.match((await flotilla('status')).stdout, 'is restarting: 1 of 3 instances restarted')

  const second = startCommand(['restart', set.name], fleet)
  await second.waitForOutput(/web@1.service restarted/)
  release()
  assert.is((await second.ended).code, 0)
  assert.is(second.lines().length, 3)
  assert.equal(set.countStarts(), [2, 2, 2])
})

test('after a canceled restart, neither apply nor undo restarts an instance', async () => {
  const set = await createCountingSet(fleet.admin, 'canceled')
  const release = set.obstruct(1, 'hang')
  const command = startCommand(['restart', set.name], fleet)
  await until(() => set.countStarts()[0] === 2, { what: 'the first instance restarts' })
  assert.match((await flotilla(`restart ${set.name} --cancel`)).stdout, 'restart canceled, 0 of 3')
  assert.is((await command.ended).code, 1)
  release()

  const changed = { ...set.manifest, spec: { ...set.manifest.spec, maxUnavailable: 3 } }
  const preview = await apply(0, '--dry-run=server', changed)
  assert.not.match(preview.stdout + preview.stderr, 'restart')
  await apply(0, '--wait --min-ready 0', changed)
  assert.is((await flotilla(`undo ${set.name}`)).code, 0)
  await set.waitForReason('Complete')
  assert.equal(set.countStarts(), [2, 1, 1])
  assert.match((await flotilla(`restart ${set.name} --cancel`)).stdout, 'has no restart in progress')
})

test('a restart stalls at a failed instance, and repeating the command starts it over', async () => {
  const set = await createCountingSet(fleet.admin, 'stalled')
  const release = set.obstruct(2, 'fail')
  const { code, stderr } = await flotilla(`restart ${set.name}`)
  assert.is(code, 1)
  assert.match(stderr, /has stalled: stalled@2.service: .*1 of 3 instances restarted/)
  assert.match((await flotilla('status')).stdout, /has a stalled restart[\s\S]*--cancel/)
  assert.equal(set.countStarts(), [2, 2, 1])
  release()
  assert.is((await flotilla(`restart ${set.name}`)).code, 0)
  assert.equal(set.countStarts(), [3, 3, 2])
})

test('an instance that returns to an older stamp, as from a restored backup, is not restarted', async () => {
  const set = await createCountingSet(fleet.admin, 'restored', { maxUnavailable: 3 })
  assert.is((await flotilla(`restart ${set.name}`)).code, 0)
  await fleet.admin.patch(Unit, 'restored@1.service', { type: 'merge', body: { spec: { dropIns: null } } })
  await until(async () => isUnitAvailable(await fleet.admin.get(Unit, 'restored@1.service')), { what: 'the report' })
  assert.equal(set.countStarts(), [2, 2, 2])
})

test('the restart of a periodic service completes after one run of each instance', async () => {
  const content = '[Service]\nExecStart=/bin/true\nRestart=always\nRestartSec=3600\n'
  await apply(0, '', unit('periodic', '', { content, replicas: 2 }))
  for (const name of ['periodic.1.service', 'periodic.2.service'])
    await until(async () => (await fleet.admin.get(Unit, name)).status?.systemd, { what: `${name} has run` })
  const { code, stdout, stderr } = await flotilla('restart periodic --timeout 30s')
  assert.is(code, 0, stderr)
  assert.match(stdout, 'periodic.2.service restarted on m1')
})

test('a restart requires units/action on every instance, and no permission to edit', async () => {
  const set = await createCountingSet(fleet.admin, 'guarded', { maxUnavailable: 3 })
  const kubeconfig = join(tempDir(), 'kubeconfig')
  writeFileSync(kubeconfig, (await flotilla('user create operator --role view')).stdout)
  const rbac = { apiVersion: 'rbac.authorization.k8s.io/v1', metadata: { name: 'operator' } }
  const grant = (resourceNames: readonly string[]) => {
    const rules = [{ apiGroups: ['flotilla.dev'], resources: ['units/action'], verbs: ['create'], resourceNames }]
    const binding = {
      roleRef: { kind: 'ClusterRole', name: 'operator' },
      subjects: [{ kind: 'User', name: 'operator' }],
    }
    return apply(0, '', { ...rbac, kind: 'ClusterRole', rules }, { ...rbac, kind: 'ClusterRoleBinding', ...binding })
  }
  await grant([set.name, 'guarded@1.service', 'guarded@2.service'])
  assert.match((await runCommand(['restart', set.name], { kubeconfig })).stderr, /guarded@3.service.* is forbidden/)
  assert.is((await set.read()).status?.restart, undefined)
  await grant(['guarded@1.service', 'guarded@2.service', 'guarded@3.service'])
  assert.is((await runCommand(['restart', set.name], { kubeconfig })).code, 0)
  assert.equal(set.countStarts(), [2, 2, 2])
})

test('a machine cannot request a restart through the status of a unit that it holds', async () => {
  await using server = await startControlPlane({ controllers: false })
  const { client } = await connectAsMachine(server, 'm2')
  await server.admin.create(Unit, {
    metadata: { name: 'held.service' },
    spec: { content: '[Service]', machineName: 'm2', replicas: 2 },
  })
  const restart = { requestedAt: new Date().toISOString(), phase: 'Pending', restartedReplicas: 0, message: '' }
  const result = await client
    .patch(Unit, 'held.service', { type: 'merge', subresource: 'status', body: { status: { restart } } })
    .catch((error: unknown) => error)
  await client.close()
  assert.ok(isApiError(result, 403))
  assert.match(result.message, 'cannot change status.restart')
})

test('the restart of a single unit fails if its probe does not pass again', async () => {
  const broken = join(tempDir(), 'broken')
  const readinessProbe = { exec: { command: ['test', '!', '-e', broken] }, periodSeconds: 1, timeoutSeconds: 10 }
  await apply(0, '--wait --min-ready 0', unit('single', SLEEP, { readinessProbe }))
  assert.is((await flotilla('restart single')).code, 0)
  writeFileSync(broken, '')
  const { code, stderr } = await flotilla('restart single --timeout 1s')
  assert.is(code, 1)
  assert.match(stderr, 'timed out waiting for its readiness probe')
})

test('the restart of a unit that completes during the wait prints its last state', async () => {
  const brief = join(tempDir(), 'brief')
  await apply(0, '--wait --min-ready 0', unit('completing', `test -e ${brief} && exec sleep 2; ${SLEEP}`))
  writeFileSync(brief, '')
  const { code, stdout, stderr } = await flotilla('restart completing')
  assert.is(code, 0, stderr)
  assert.match(stdout, 'completing.service restarted on m1: inactive (dead)')
})

test.run()
