import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { explainRejections } from '../../../api-server/rollout-review/explain.ts'
import { conflicts } from '../../../controllers/scheduler/rules/conflicts.ts'

const test = suite('the explanations of a rollout review')

test('a conflicting unit is not named', () => {
  const refusal = { rule: conflicts.name, reason: 'conflicts with payroll.service', fix: 'move payroll.service off m1' }
  const message = explainRejections([{ machine: 'm1', refusals: [refusal] }])
  assert.match(message, 'excluded by a conflicts constraint')
  assert.not.match(message, 'payroll')
})

test.run()
