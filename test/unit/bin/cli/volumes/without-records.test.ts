import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Session } from '../../../../../bin/cli/client/session.ts'
import { checkDeletedClaims } from '../../../../../bin/cli/machines/deleted-claims.ts'
import { discard } from '../../../../../bin/cli/volumes/discard.ts'
import { move } from '../../../../../bin/cli/volumes/move.ts'
import { PersistentVolume, PersistentVolumeClaim, Pod, type VolumeTransfer } from '../../../../../crds/index.ts'
import { ApiError } from '../../../../../lib/client/api-error.ts'
import { Simulation } from '../../../controllers/volume-transfer/simulation.ts'

const test = suite('commands that cannot read DataCopies')

/** A server on which a pod uses the Terminating claims `a` and `b`. It forbids DataCopies, and fails every transfer. */
function connect(release: 'legacy' | 'current'): { session: Session; created: VolumeTransfer[] } {
  const fleet = new Simulation().addApplication(['a', 'b'])
  const deletionTimestamp = '2026-03-01T00:00:00Z'
  const created: VolumeTransfer[] = []
  const lists: Record<string, readonly object[]> = {
    pods: fleet.list(Pod),
    persistentvolumes: fleet.list(PersistentVolume),
    persistentvolumeclaims: fleet
      .list(PersistentVolumeClaim)
      .map((claim) => ({ ...claim, metadata: { ...claim.metadata, deletionTimestamp } })),
  }
  const request = async (method: string, path: string, { body }: { body: VolumeTransfer }): Promise<object> => {
    const resource = path.split('/').at(-1) ?? ''
    if (resource === 'fleet-info') return { value: { features: release === 'legacy' ? [] : ['DataCopies'] } }
    if (resource === 'selfsubjectaccessreviews') return { value: { status: { allowed: true } } }
    if (resource === 'datacopies') throw new ApiError(403, {})
    if (method === 'GET') return { value: { items: lists[resource] } }
    created.push(body)
    const metadata = { namespace: 'shop', uid: body.spec.claimName }
    return { value: { ...body, metadata, status: { phase: 'Failed' } }, warnings: [] }
  }
  const out = { line: () => {}, note: () => {} }
  const session = { api: { request, namespace: 'shop' }, out, signal: new AbortController().signal }
  return { session: session as unknown as Session, created }
}

test('a drain is refused only if a legacy server would erase a claim', async () => {
  const refusal = await checkDeletedClaims(connect('legacy').session, 'm1').catch(String)
  assert.match(String(refusal), 'pvc/shop/a is being deleted')
  await checkDeletedClaims(connect('legacy').session, 'm2')
  await checkDeletedClaims(connect('current').session, 'm1')
})

test('a move sends the named claims of one pod to a legacy server as a group', async () => {
  const { session, created } = connect('legacy')
  await move(session, ['pvc/a', 'pvc/other', 'pvc/b'], { to: 'm2', timeout: '1s' })
  const groups = created.map(({ spec }) => spec.group?.claimNames)
  assert.equal(groups, [['a', 'b'], ['a', 'b'], undefined])
})

test('discard names the missing permission, and uses the transfers only on a legacy server', async () => {
  const refusal = await discard(connect('current').session, 'pvc/a', { timeout: '1s' }).catch(String)
  assert.match(String(refusal), 'list and patch datacopies')
  assert.is(await discard(connect('legacy').session, 'pvc/a', { timeout: '1s' }), 0)
})

test.run()
