import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { type Candidate, chooseDiskVictim } from '../../../../node-agent/pods/pressure/policy.ts'

const test = suite('eviction order')

function candidate(name: string, requested: number, usedBytes: number, priority = 0): Candidate {
  const containers = [{ name: 'c', resources: { requests: { 'ephemeral-storage': String(requested) } } }]
  return { pod: { metadata: { name, uid: name }, spec: { containers, priority } } as unknown as Pod, usedBytes }
}

test('pods over their request are evicted first, then by priority, then by the amount over the request', () => {
  const remaining = new Set([
    candidate('guaranteed', 900, 800),
    candidate('important', 0, 700, 10),
    candidate('best-effort', 0, 50),
    candidate('within-request', 100, 10, -5),
    candidate('burstable', 100, 400),
  ])
  const order: string[] = []
  while (remaining.size > 0) {
    const victim = chooseDiskVictim([...remaining], { signal: 'nodefs.available', available: 1, threshold: 2 })
    assert.ok(victim)
    order.push(victim.pod.metadata.name)
    remaining.delete(victim)
  }
  assert.equal(order, ['burstable', 'best-effort', 'important', 'within-request', 'guaranteed'])
})

test.run()
