// deadline: 60 s
/** The volume of a claim that is deleted while a pod uses it, with the real controllers. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Namespace, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/index.ts'
import { KEEP_UNTIL } from '../../../crds/keys/volumes.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { isDeletedInUse } from '../../../lib/domain/data-copies/deleted-claims.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { until } from '../../support/until.ts'

const test = suite('deleted claims')
const KEPT = { policy: 'Retain', hoursLeft: 7 * 24 }
let fleet: ControlPlane

test.before(async () => {
  fleet = await startControlPlane()
})
test.after(() => fleet[Symbol.asyncDispose]())

/** Creates a namespace and a machine of that name, with a claim and a pod that disappears as soon as it is deleted. */
async function deploy(namespace: string) {
  const { admin } = fleet
  const metadata = { name: 'db' }
  await admin.create(Namespace, { metadata: { name: namespace } })
  await admin.create(Machine, { metadata: { name: namespace }, spec: {} })
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } }
  const claim = await admin.create(PersistentVolumeClaim, { metadata, spec }, { namespace })
  const podSpec = {
    nodeName: namespace,
    terminationGracePeriodSeconds: 0,
    containers: [{ name: 'c', image: 'db' }],
    volumes: [{ name: 'd', persistentVolumeClaim: { claimName: 'db' } }],
  }
  await admin.create(Pod, { metadata, spec: podSpec }, { namespace })
  const isBound = async () => (await admin.get(PersistentVolumeClaim, 'db', { namespace })).status?.phase === 'Bound'
  await until(isBound, { what: 'the binding', timeoutMs: 20_000 })
  const name = `pvc-${claim.metadata.uid}`
  const getVolume = (): Promise<PersistentVolume> => admin.get(PersistentVolume, name)
  return {
    patchVolume: (change: object) => admin.patch(PersistentVolume, name, { type: 'merge', body: { spec: change } }),
    deletePod: () => admin.delete(Pod, 'db', { namespace }),
    deleteClaimInUse: async (): Promise<void> => {
      await admin.delete(PersistentVolumeClaim, 'db', { namespace })
      assert.ok(isDeletedInUse(await getVolume()))
    },
    retentionIn: async (phase: string): Promise<object> => {
      await until(async () => (await getVolume()).status?.phase === phase, { what: phase, timeoutMs: 20_000 })
      const volume = await getVolume()
      const expiry = volume.metadata.annotations?.[KEEP_UNTIL]
      const hoursLeft = expiry && Math.round((Date.parse(expiry) - Date.now()) / 3_600_000)
      return { policy: volume.spec.persistentVolumeReclaimPolicy, hoursLeft }
    },
  }
}

test('the volume is kept for seven days, and no longer expires once an administrator reuses it', async () => {
  const app = await deploy('mistake')
  await app.deleteClaimInUse()
  await app.deletePod()
  assert.equal(await app.retentionIn('Released'), KEPT)
  await app.patchVolume({ claimRef: { uid: null } })
  assert.equal(await app.retentionIn('Available'), { policy: 'Retain', hoursLeft: undefined })
})

test('the volume is kept if the namespace is deleted', async () => {
  const app = await deploy('whole')
  await fleet.admin.delete(Namespace, 'whole')
  assert.equal(await app.retentionIn('Released'), KEPT)
})

test("the volume is kept if the claim's finalizer is removed by hand", async () => {
  const app = await deploy('forced')
  await app.deleteClaimInUse()
  const body = { metadata: { finalizers: null } }
  await fleet.admin.patch(PersistentVolumeClaim, 'db', { namespace: 'forced', type: 'merge', body })
  assert.equal(await app.retentionIn('Released'), KEPT)
})

test('a volume that an administrator retains does not expire', async () => {
  const app = await deploy('retained')
  await app.deleteClaimInUse()
  await app.patchVolume({ persistentVolumeReclaimPolicy: 'Retain' })
  await app.deletePod()
  assert.equal(await app.retentionIn('Released'), { policy: 'Retain', hoursLeft: undefined })
})

test('the volume is kept if the pod is gone before the binder sees the deletion', async () => {
  const app = await deploy('unseen')
  await fleet.stopControllers()
  await app.deleteClaimInUse()
  await app.deletePod()
  fleet.startControllers()
  assert.equal(await app.retentionIn('Released'), KEPT)
})

test('the volume of an unused claim is not retained', async () => {
  const namespace = 'unused'
  const app = await deploy(namespace)
  // A binder whose cache still has the pod would keep the volume, to be safe.
  await fleet.stopControllers()
  await app.deletePod()
  fleet.startControllers()
  await fleet.admin.delete(PersistentVolumeClaim, 'db', { namespace })
  assert.equal(await app.retentionIn('Released'), { policy: 'Delete', hoursLeft: undefined })
})

test.run()
