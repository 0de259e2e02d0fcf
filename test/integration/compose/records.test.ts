// deadline: 120 s
/** A project's lock and history in one pass. The extended lock and rollback tests have the other cases. */
import * as assert from 'uvu/assert'
import { readHistory } from '../../../bin/compose/revisions/store.ts'
import { ROLLBACK_IMAGES } from '../../../crds/keys/compose.ts'
import { HISTORY_SECRET } from '../../../crds/kubernetes/compose-labels.ts'
import { Secret } from '../../../crds/kubernetes/index.ts'
import { SECRETS } from '../../../lib/client/resources.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { createProject, createTenantProject, isPodOf } from './deployed-project.ts'

const test = suiteOf("a Compose project's records", { needs: ['compose'] })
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

test('a second apply waits for the first, a rollback returns to the first, and a delete leaves no record', async () => {
  const project = await createTenantProject(fleet, 'queued')
  pods.hold(isPodOf('queued', 'db'))
  project.write({ db: {}, web: { image: 'web:1', depends_on: ['db'] } })
  const first = await project.startBlockedApply('db', '--timeout 0')
  await project.apply(0, '--dry-run')
  project.write({ db: {} })
  const second = project.startApply('--remove-orphans --timeout 0')
  await second.waitForOutput(/waiting for .* \(pid \d+\), which is changing the project queued/, { timeoutMs: 30_000 })
  pods.hold(() => false)
  const applies = await Promise.all([first.ended, second.ended])
  for (const { code, stderr } of applies) assert.is(code, 0, stderr)
  assert.equal(await project.names('deployments,leases'), ['Deployment/db'])
  const history = await fleet.admin.get(Secret, HISTORY_SECRET, { namespace: 'queued' })
  assert.match(String(history.metadata.annotations?.[ROLLBACK_IMAGES]), 'web:1')

  const rollback = await project.flotilla('compose -p queued rollback --wait --min-ready 0')
  assert.is(rollback.code, 0, rollback.stderr)
  assert.equal(await project.names('deployments,leases'), ['Deployment/db', 'Deployment/web'])

  const deletion = await project.delete(0, '--remove-orphans')
  for (const { stdout } of [...applies, deletion]) assert.not.match(stdout, 'flotilla-compose')
  assert.not.match(String(await project.names('secrets,configmaps,leases')), 'flotilla-compose')
})

test('a failed first apply records the order of its services', async () => {
  const project = createProject(fleet, 'unfinished')
  pods.hold(isPodOf('unfinished', 'db'))
  project.write({ db: {}, web: { depends_on: ['db'] } })
  await project.apply(1, '--timeout 100ms')
  const object = await fleet.admin.get(Secret, HISTORY_SECRET, { namespace: 'unfinished' })
  const { settings } = readHistory({ own: [{ type: SECRETS, name: HISTORY_SECRET, object }] } as never)
  assert.is(settings.web?.dependsOn[0]?.service, 'db')
})

test.run()
