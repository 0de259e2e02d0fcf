import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { drainOf } from '../../../bin/console/page/machines/machine-drain.ts'
import { DRAIN_TAINT } from '../../../crds/keys/machines.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { machine, unit } from '../../support/objects/objects.ts'

const test = suite('drain progress')

const drained = machine('m1', { spec: { unschedulable: true, taints: [{ key: DRAIN_TAINT, effect: 'NoSchedule' }] } })
const here = { machineName: 'm1' }

function pod(name: string, owner?: string): Pod {
  const ownerReferences = owner ? [{ kind: owner, name: 'x', uid: 'x', apiVersion: 'apps/v1', controller: true }] : []
  return { metadata: { name, namespace: 'default', ownerReferences }, spec: { nodeName: 'm1' } } as unknown as Pod
}

test('a machine that is only cordoned is not being drained', () => {
  assert.is(drainOf(machine('m1', { spec: { unschedulable: true } }), [], []), undefined)
})

test('scheduled and stopping workloads are pending, and those that stay have a reason', () => {
  const units = [
    unit('web.service', { spec: here, status: here }),
    unit('stopping.service', { spec: { machineName: 'm2' }, status: here }),
    unit('db.service', { spec: { ...here, failover: 'none' }, status: here }),
  ]
  const pods = [pod('made', 'ReplicaSet'), pod('daemon', 'DaemonSet'), pod('lone')]
  assert.equal(drainOf(drained, units, pods), {
    evictable: ['web.service', 'stopping.service', 'pod/default/made'],
    blocked: [
      { name: 'db.service', reason: 'its failover is none' },
      { name: 'pod/default/lone', reason: 'no controller would recreate it' },
    ],
  })
})

test('nothing is pending after all workloads have left', () => {
  assert.equal(drainOf(drained, [], []), { evictable: [], blocked: [] })
})

test.run()
