import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { selects } from '../../../../crds/kind/label-selector.ts'

const test = suite('label selectors')

test('selectors match labels as in Kubernetes', () => {
  const labels = { a: '1', b: '2' }
  const expression = (key: string, operator: string, ...values: string[]) => ({
    matchExpressions: [{ key, operator, values }],
  })
  for (const selector of [
    {},
    { matchLabels: { a: '1' } },
    expression('a', 'In', '1', '3'),
    expression('c', 'NotIn', '1'),
    expression('b', 'Exists'),
    expression('c', 'DoesNotExist'),
    expression('b', 'Gt', '1'),
    expression('a', 'Lt', '10'),
  ])
    assert.ok(selects(selector, labels), JSON.stringify(selector))
  for (const selector of [
    { matchLabels: { a: '2' } },
    expression('a', 'NotIn', '1'),
    expression('c', 'In', ''),
    expression('c', 'Exists'),
    expression('a', 'DoesNotExist'),
    expression('a', 'Bogus'),
    expression('c', 'Gt', '0'),
    expression('b', 'Lt', '2'),
    expression('toString', 'Exists'),
    { matchLabels: { toString: 'x' } },
  ])
    assert.not.ok(selects(selector, labels), JSON.stringify(selector))
})

test.run()
