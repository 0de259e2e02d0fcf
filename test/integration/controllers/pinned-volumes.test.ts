// deadline: 90 s
/** A hostPath volume without a node affinity, with the real controllers. The test writes the machines' reports. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ConditionSubject, isTransitionAllowed, meetsCondition } from '../../../api-server/auth/authorize.ts'
import { MACHINES_GROUP, machineUser } from '../../../crds/access/identity.ts'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { DataCopy, Lease, Machine, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/index.ts'
import { DIRECTORY_STATE, PINNED_TO, SHARED_PATH, USED_BYTES } from '../../../crds/keys/volumes.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { until } from '../../support/until.ts'

const test = suite('pinned volumes')
const IN_DEFAULT = { namespace: 'default' }
const STATUS = { subresource: 'status', type: 'merge' } as const
const SLOW = { timeoutMs: 20_000 }
let fleet: ControlPlane

test.before(async () => {
  fleet = await startControlPlane()
  const ready = {
    type: 'Ready',
    status: 'True',
    reason: 'Ready',
    message: '',
    lastTransitionTime: new Date().toISOString(),
  }
  const status = { conditions: [ready], allocatable: { pods: '100', cpu: '1', memory: '1Gi' } }
  for (const name of ['m1', 'm2']) {
    // The machines have no agents to renew their leases.
    const lease = { leaseDurationSeconds: 600, renewTime: new Date().toISOString().replace('Z', '000Z') }
    await fleet.admin.create(Lease, { metadata: { name, namespace: MACHINE_LEASES }, spec: lease })
    await fleet.admin.create(Machine, { metadata: { name }, spec: { unschedulable: name === 'm1' } })
    await fleet.admin.patch(Machine, name, { ...STATUS, body: { status } })
  }
})
test.after(() => fleet[Symbol.asyncDispose]())

async function createPod(name: string, claimName: string, nodeName?: string): Promise<void> {
  const volumes = [{ name: 'd', persistentVolumeClaim: { claimName } }]
  const spec = { nodeName, volumes, terminationGracePeriodSeconds: 0, containers: [{ name: 'c', image: 'db' }] }
  await fleet.admin.create(Pod, { metadata: { name }, spec }, IN_DEFAULT)
}

async function waitForCopy(name: string, machineName: string): Promise<void> {
  const isCurrent = async (): Promise<boolean> => {
    const copy = await fleet.admin.get(DataCopy, name, IN_DEFAULT).catch(ignoreApiError(404))
    return copy?.status?.role === 'Current' && copy.spec.machineName === machineName
  }
  await until(isCurrent, { what: `the copy on ${machineName}`, ...SLOW })
}

/** Creates a volume, a claim and a pod of that name. The pod is on m1, which is cordoned. */
async function deploy(name: string, accessMode: string): Promise<void> {
  const [metadata, size] = [{ name }, { storage: '1Mi' }]
  const common = { accessModes: [accessMode], storageClassName: name }
  await fleet.admin.create(PersistentVolume, {
    metadata,
    spec: { ...common, capacity: size, hostPath: { path: '/srv' } },
  })
  const spec = { ...common, resources: { requests: size } }
  await fleet.admin.create(PersistentVolumeClaim, { metadata, spec }, IN_DEFAULT)
  await createPod(name, name, 'm1')
  await waitForCopy(name, 'm1')
}

/** Returns the pinned machine. The controller copies the report's message after it has decided that. */
async function report(name: string, isLocal: boolean): Promise<string | undefined> {
  const { admin } = fleet
  const body = { status: { report: { state: 'Present', isLocal, message: 'seen' } } }
  await admin.patch(DataCopy, name, { ...IN_DEFAULT, ...STATUS, body })
  await until(async () => (await admin.get(DataCopy, name, IN_DEFAULT)).status?.message, { what: 'the plan', ...SLOW })
  return (await admin.get(PersistentVolume, name)).metadata.annotations?.[PINNED_TO]
}

async function replacePod(name: string): Promise<void> {
  await fleet.admin.delete(Pod, name, IN_DEFAULT)
  await createPod(`${name}-next`, name)
}

test('a pod waits for the machine that has its data, until the path is declared shared', async () => {
  await deploy('db', 'ReadWriteOnce')
  assert.is(await report('db', true), 'm1')
  await replacePod('db')
  const findRefusal = async (): Promise<string | undefined> =>
    (await fleet.admin.get(Pod, 'db-next', IN_DEFAULT)).status?.conditions?.[0]?.message
  await until(findRefusal, { what: 'the refusal', ...SLOW })
  assert.is((await fleet.admin.get(Pod, 'db-next', IN_DEFAULT)).spec.nodeName, undefined)
  await waitForCopy('db', 'm1')
  const body = { metadata: { annotations: { [SHARED_PATH]: 'true' } } }
  await fleet.admin.patch(PersistentVolume, 'db', { type: 'merge', body })
  await waitForCopy('db', 'm2')
})

for (const { name, accessMode, isLocal } of [
  { name: 'network', accessMode: 'ReadWriteOnce', isLocal: false },
  { name: 'shared-network', accessMode: 'ReadWriteMany', isLocal: false },
  { name: 'read-only-many', accessMode: 'ReadOnlyMany', isLocal: true },
])
  test(`a ${name} volume follows its pod`, async () => {
    await deploy(name, accessMode)
    assert.is(await report(name, isLocal), undefined)
    await replacePod(name)
    await waitForCopy(name, 'm2')
  })

test('a volume that is already used on several machines is not pinned', async () => {
  await deploy('spread', 'ReadWriteOnce')
  await createPod('spread-other', 'spread', 'm2')
  assert.is(await report('spread', true), undefined)
})

test('a ReadWriteMany claim on a local disk is pinned', async () => {
  await deploy('uploads', 'ReadWriteMany')
  assert.is(await report('uploads', true), 'm1')
})

test('a ReadWriteMany claim that was used on several machines stays unpinned when one pod is left', async () => {
  await deploy('cache', 'ReadWriteMany')
  await createPod('cache-other', 'cache', 'm2')
  assert.is(await report('cache', true), undefined)
  await fleet.admin.delete(Pod, 'cache-other', IN_DEFAULT)
  await replacePod('cache')
  await waitForCopy('cache', 'm2')
})

test('only the machine of a pinned volume may report its size, and nothing else', async () => {
  await deploy('measured', 'ReadWriteOnce')
  assert.is(await report('measured', true), 'm1')
  const pin = (await fleet.admin.get(PersistentVolume, 'measured')) as unknown as ConditionSubject
  const mayChange = (machine: string, annotations: Record<string, string>): boolean => {
    const identity = { user: machineUser(machine), groups: [MACHINES_GROUP] }
    const next = {
      ...pin,
      metadata: { ...pin.metadata, annotations: { ...pin.metadata?.annotations, ...annotations } },
    }
    return meetsCondition(identity, 'holds-volume', pin) && isTransitionAllowed(identity, 'holds-volume', pin, next)
  }
  const size = { [USED_BYTES]: '1' }
  assert.equal(
    [mayChange('m1', size), mayChange('m2', size), mayChange('m1', { [DIRECTORY_STATE]: 'Removed' })],
    [true, false, false],
  )
})

test.run()
