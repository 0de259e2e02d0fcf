// extended, deadline: 180 s
/** Concurrent commands on one Compose project. Compose is real, and the pods are simulated. */
import * as assert from 'uvu/assert'
import { Lease } from '../../../crds/kubernetes/index.ts'
import { LOCK_NAME } from '../../../lib/domain/compose/names.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { createProject, createTenantProject, isPodOf } from './deployed-project.ts'

const test = suiteOf("a Compose project's lock", { needs: ['compose'] })
const SERVICES = { db: {}, web: { depends_on: ['db'] } }
let fleet: ControlPlane
let pods: SimulatedPods

test.before(async () => {
  fleet = await startControlPlane()
  pods = simulatePods(fleet.admin)
})
test.before.each(() => pods.hold(() => false))
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

/** The holder's clock is years ahead. */
async function createForeignLock(namespace: string, leaseDurationSeconds: number): Promise<void> {
  const spec = { holderIdentity: 'anna@laptop', leaseDurationSeconds, renewTime: '2099-01-01T00:00:00.000000Z' }
  await fleet.admin.create(Lease, { metadata: { name: LOCK_NAME, namespace }, spec })
}

test('of two first applies, one creates the services and the other finds them', async () => {
  const project = createProject(fleet, 'first')
  project.write(SERVICES)
  const results = await Promise.all([project.apply(0), project.apply(0)])
  assert.equal(results.map(({ stderr }) => stderr.includes('is up to date')).toSorted(), [false, true])
  assert.match((await project.delete(0)).stdout, 'namespace "first" deleted')
})

test('the lock of a killed command expires, whatever its timestamps say', async () => {
  const project = await createTenantProject(fleet, 'killed')
  project.write(SERVICES)
  await createForeignLock('killed', 1)
  assert.match((await project.apply(0)).stderr, 'waiting for anna@laptop')
  await createForeignLock('killed', 1)
  assert.match((await project.delete(0)).stderr, 'waiting for anna@laptop')
})

test("a command that has lost the lock neither continues nor reverts, and leaves the new holder's lock", async () => {
  const project = await createTenantProject(fleet, 'lost')
  pods.hold(isPodOf('lost', 'db'))
  project.write(SERVICES)
  const command = await project.startBlockedApply('db', '--atomic')
  await fleet.admin.delete(Lease, LOCK_NAME, { namespace: 'lost' })
  await createForeignLock('lost', 600)
  const { code, stderr } = await command.ended
  assert.is(code, 1)
  assert.match(stderr, /has lost its lock.*\nthe changes remain applied/)
  assert.equal(await project.names('deployments,leases'), ['Deployment/db', `Lease/${LOCK_NAME}`])
  assert.match((await project.apply(1, '--timeout 100ms')).stderr, 'timed out waiting for anna@laptop')
})

test.run()
