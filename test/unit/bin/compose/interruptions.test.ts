/** The containers that a plan stops, and the time that its default timeout allows for that. */
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { estimateExtraTimeMs, listInterruptions } from '../../../../bin/compose/deploy/interruptions.ts'
import { PODS } from '../../../../lib/client/resources.ts'

const workloadOf = (uid: string, replicas = 1) => ({ kind: 'StatefulSet', metadata: { uid }, spec: { replicas } })

function podOf(uid: string, terminationGracePeriodSeconds: number): object {
  const metadata = { ownerReferences: [{ uid, controller: true }] }
  return { type: PODS, object: { metadata, spec: { terminationGracePeriodSeconds } } }
}

test('the deployed grace periods of changed and removed services add up', () => {
  const planned = new Map([
    [{}, { before: workloadOf('changed', 2), after: workloadOf('changed', 0) }],
    [{}, { before: workloadOf('same'), after: workloadOf('same') }],
  ])
  const pods = [podOf('changed', 600), podOf('changed', 600), podOf('orphan', 30), podOf('same', 9_000)]
  const plan = {
    state: { own: [], others: pods },
    services: [...planned.keys()].map((workload) => ({ workload, replaced: [], limits: { extraTimeMs: 4_000 } })),
    obsolete: [{ object: workloadOf('orphan') }],
  }
  assert.is(estimateExtraTimeMs(plan as never, planned as never), 1_234_000)
})

test('a service whose container is still starting is announced as restarted', () => {
  const workload = {}
  const withRelease = (release: string) => ({
    ...workloadOf('web'),
    spec: { template: { spec: { hostname: release } } },
  })
  const planned = new Map([[workload, { before: withRelease('old'), after: withRelease('new') }]])
  const plan = { state: { own: [], others: [podOf('web', 1)] }, services: [{ name: 'web', workload }], obsolete: [] }
  assert.equal(listInterruptions(plan as never, planned as never).restarted, ['web'])
})

test.run()
