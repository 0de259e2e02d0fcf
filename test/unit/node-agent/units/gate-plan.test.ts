import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ObservedUnit } from '../../../../lib/domain/agent-api/observed-unit.ts'
import type { Gate } from '../../../../node-agent/units/exclusive.ts'
import { isClaimable, planGate } from '../../../../node-agent/units/plan.ts'

const test = suite('before an exclusive unit is started')

const FREE = { claimable: true, confirmed: true }
const UNIT = {
  uid: 'u',
  unitName: 'a.service',
  desiredState: 'launched' as const,
  startable: true,
  unsupported: undefined,
}
const ONLINE = { online: true, hasLease: true }

interface Row {
  readonly title: string
  readonly gate?: Gate
  readonly state?: string
  readonly unit?: Partial<Parameters<typeof planGate>[0]>
  readonly hasLease?: boolean
  readonly expect: 'stop' | 'claim' | 'wait' | 'nothing'
}

const ROWS: readonly Row[] = [
  { title: 'an exclusive unit whose gate unit is closed is claimed again', gate: 'closed', expect: 'claim' },
  { title: 'a gate unit in an unknown state is treated as closed', expect: 'claim' },
  {
    title: 'an exclusive unit is not started while the machine lease is expired',
    gate: 'closed',
    hasLease: false,
    expect: 'wait',
  },
  {
    title: 'an exclusive unit is not started while its object could still be deleted',
    unit: { exclusive: { ...FREE, claimable: false } },
    expect: 'wait',
  },
  {
    title: 'an exclusive unit that is being stopped by fencing needs no action',
    gate: 'closed',
    state: 'deactivating',
    expect: 'wait',
  },
  { title: 'a claimed unit may be started', gate: 'claimed', expect: 'nothing' },
  {
    title: 'a running exclusive unit whose gate unit is open needs no action',
    gate: 'open',
    state: 'active',
    expect: 'nothing',
  },
  {
    title: 'a running unit that becomes exclusive is stopped first',
    gate: 'closed',
    state: 'active',
    unit: { exclusive: { ...FREE, confirmed: false } },
    expect: 'stop',
  },
  {
    title: 'an open gate unit is ignored unless the status confirms the claim',
    gate: 'open',
    state: 'active',
    unit: { exclusive: { ...FREE, confirmed: false } },
    expect: 'stop',
  },
  {
    title: 'no action is taken when offline',
    gate: 'closed',
    state: 'active',
    unit: { startable: false },
    expect: 'nothing',
  },
  { title: 'a loaded unit is not started', gate: 'closed', unit: { desiredState: 'loaded' }, expect: 'nothing' },
]

function seen(activeState: string): ObservedUnit {
  const rest = { loadState: 'loaded', subState: '', result: 'success', mainPID: 0, restarts: 0, exitStatus: 0 }
  return { name: 'a.service', activeState, activeEnterTimestampUs: 0, ...rest }
}

for (const { title, gate, state = 'inactive', unit = {}, hasLease = true, expect } of ROWS)
  test(title, () => {
    const world = {
      online: true,
      hasLease,
      gates: new Map<string, Gate>(gate === undefined ? [] : [['u', gate]]),
      observed: new Map([['a.service', seen(state)]]),
    }
    const step = planGate({ ...UNIT, exclusive: FREE, ...unit }, world) ?? 'nothing'
    assert.is(typeof step === 'string' ? step : step.do, expect)
  })

test('only exclusive units need a valid lease to be claimed', () => {
  assert.is(isClaimable({ exclusive: FREE, unsupported: undefined }, ONLINE), true)
  assert.is(isClaimable({ exclusive: FREE, unsupported: undefined }, { ...ONLINE, hasLease: false }), false)
  assert.is(isClaimable({ unsupported: undefined }, { ...ONLINE, hasLease: false }), true)
  assert.is(isClaimable({ unsupported: undefined }, { online: false, hasLease: true }), false)
})

test('an unsupported unit is still claimed, to report the reason', () => {
  assert.is(isClaimable({ exclusive: FREE, unsupported: 'no' }, { ...ONLINE, hasLease: false }), true)
})

test.run()
