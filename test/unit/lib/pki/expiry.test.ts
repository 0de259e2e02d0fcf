import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { needsReplacement } from '../../../../lib/pki/expiry.ts'

const test = suite('certificate expiry')

const DAY_MS = 86_400_000
const CASES = [
  { lifetime: 3_650, warning: 30, isAutomated: false },
  { lifetime: 90, warning: 22, isAutomated: false },
  { lifetime: 30, warning: 14, isAutomated: false },
  { lifetime: 6, warning: 3, isAutomated: false },
  { lifetime: 6, warning: 1, isAutomated: true },
]

for (const { lifetime, warning, isAutomated } of CASES)
  test(`a certificate for ${lifetime} days is due with ${warning} left${isAutomated ? ' if a tool renews it' : ''}`, () => {
    const period = { validFrom: new Date(-lifetime * DAY_MS).toISOString(), validTo: new Date(0).toISOString() }
    assert.ok(needsReplacement(period, -warning * DAY_MS, isAutomated))
    assert.not.ok(needsReplacement(period, -(warning + 1) * DAY_MS, isAutomated))
  })

test.run()
