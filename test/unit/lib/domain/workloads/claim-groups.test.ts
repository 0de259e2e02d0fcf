import { test } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../../crds/kubernetes/index.ts'
import { type ClaimScope, findClaimGroup, type Workload } from '../../../../../lib/domain/workloads/claim-groups.ts'

const metadata = { namespace: 'shop', name: 'db' }
const mounting = (...claims: string[]) => ({
  spec: { volumes: claims.map((name) => ({ name, persistentVolumeClaim: { claimName: name } })) },
})
const pod = (claims: string[], fields = {}) => ({ metadata, ...mounting(...claims), ...fields }) as Pod
const group = (claim: string, scope: Partial<ClaimScope>) =>
  findClaimGroup(claim, { namespace: 'shop', pods: [], workloads: [], ...scope }, (name) => name !== 'nfs').claimNames

test('claims are connected through pods, but not through excluded claims, finished pods or other namespaces', () => {
  const pods = [
    pod(['a', 'b', 'nfs']),
    pod(['b', 'c']),
    pod(['nfs', 'd']),
    pod(['a', 'e'], { status: { phase: 'Succeeded' } }),
    pod(['a', 'f'], { metadata: { namespace: 'other', name: 'db' } }),
  ]
  assert.equal(group('c', { pods }), ['a', 'b', 'c'])
})

test('a StatefulSet without pods groups its claims by ordinal', () => {
  const volumeClaimTemplates = ['data', 'wal'].map((name) => ({ metadata: { name } }))
  const workloads = [{ metadata, spec: { replicas: 0, template: mounting('nfs'), volumeClaimTemplates } }]
  assert.equal(group('wal-db-12', { workloads }), ['data-db-12', 'wal-db-12'])
  assert.equal(group('wal-db-old-1', { workloads }), ['wal-db-old-1'])
})

test('the template of a CronJob counts, but not that of an old ReplicaSet or a finished Job', () => {
  const owned = { ...metadata, ownerReferences: [{ kind: 'Deployment', controller: true }] }
  const complete = { conditions: [{ type: 'Complete', status: 'True' }] }
  const workloads = [
    { metadata, spec: { jobTemplate: { spec: { template: mounting('a', 'b') } } } },
    { metadata: owned, spec: { template: mounting('a', 'c') } },
    { metadata, spec: { template: mounting('a', 'd') }, status: complete },
  ] as Workload[]
  assert.equal(group('a', { workloads }), ['a', 'b'])
})

test.run()
