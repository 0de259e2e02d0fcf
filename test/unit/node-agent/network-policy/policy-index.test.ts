import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { NetworkPolicy } from '../../../../crds/kubernetes/index.ts'
import { policiesSelecting } from '../../../../node-agent/network-policy/policy-index.ts'

const test = suite('the index of NetworkPolicies')

test('a lookup evaluates only the policies that may select the pod', () => {
  const evaluated = new Set<string>()
  const policy = (name: string, podSelector: object, namespace = 'shop') =>
    ({
      metadata: { name, namespace },
      get spec() {
        evaluated.add(name)
        return { podSelector }
      },
    }) as NetworkPolicy
  const apps = ['a', 'b', 'c', 'd'].map((app) => policy(app, { matchLabels: { app, tier: 'web' } }))
  const untiered = policy('untiered', { matchExpressions: [{ key: 'tier', operator: 'DoesNotExist' }] })
  const policies = [...apps, policy('all', {}), untiered, policy('elsewhere', {}, 'other')]
  const lookUp = (app: string) =>
    policiesSelecting(policies, { namespace: 'shop', labels: { app, tier: 'web' } }).map(
      ({ metadata }) => metadata.name,
    )
  assert.equal(lookUp('a'), ['a', 'all'])
  evaluated.clear()
  assert.equal(lookUp('c'), ['c', 'all'])
  assert.equal([...evaluated], ['c', 'all', 'untiered'])
})

test.run()
