import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createSelectorIndex, type Labeled } from '../../../controllers/selector-index.ts'
import { type Selector, selects } from '../../../crds/kind/label-selector.ts'
import { propertyRuns } from '../../support/inputs/input-counts.ts'

const test = suite('selector index')

const label = fc.constantFrom('app', 'tier')
const value = fc.constantFrom('a', 'b', '')
const labels = fc.dictionary(label, value)
const namespace = fc.constantFrom('default', 'other')
const operator = fc.constantFrom('In', 'NotIn', 'Exists', 'DoesNotExist')
const matchExpressions = fc.array(fc.record({ key: label, operator, values: fc.array(value, { maxLength: 2 }) }), {
  maxLength: 2,
})
const step = fc.oneof(
  fc.record({
    key: fc.constantFrom('default/s', 'default/t', 'other/s'),
    selector: fc.option(fc.record({ matchLabels: labels, matchExpressions }, { requiredKeys: [] }), { nil: undefined }),
  }),
  fc.record({
    key: fc.constantFrom('p', 'q', 'r'),
    target: fc.option(fc.record({ namespace, labels }), { nil: undefined }),
  }),
)

test('the selector index agrees with brute-force matching after any changes', () => {
  const property = fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
    const index = createSelectorIndex()
    const selectors = new Map<string, Selector | undefined>()
    const targets = new Map<string, Labeled | undefined>()
    const matches = (key: string, target: Labeled | undefined): boolean => {
      const selector = selectors.get(key)
      return !!selector && !!target && key.startsWith(`${target.namespace}/`) && selects(selector, target.labels)
    }
    for (const each of steps) {
      if ('selector' in each) {
        selectors.set(each.key, each.selector)
        index.setSelector(each.key, each.selector)
      } else {
        const versions = [targets.get(each.key), each.target]
        const affected = [...selectors.keys()].filter((key) => versions.some((target) => matches(key, target)))
        targets.set(each.key, each.target)
        assert.equal(index.setTarget(each.key, each.target).toSorted(), affected.toSorted())
      }
      for (const key of selectors.keys()) {
        const expected = [...targets.keys()].filter((name) => matches(key, targets.get(name)))
        assert.equal(index.targetsOf(key).toSorted(), expected.toSorted())
      }
    }
  })
  fc.assert(property, propertyRuns(100))
})

test.run()
