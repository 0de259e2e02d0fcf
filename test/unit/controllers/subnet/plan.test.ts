import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Action, machineStateOf, plan } from '../../../../controllers/subnet/plan.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { parseRange } from '../../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../../crds/subnet/subnet.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('subnet plan')
const NOW = new Date('2031-01-02T00:00:00Z')

function subnet(name: string, spec: Subnet['spec'], status?: Subnet['status']): Subnet {
  const metadata = { name, creationTimestamp: '2031-01-01T12:00:00Z', generation: 1 }
  return { apiVersion: 'flotilla.dev/v1', kind: 'Subnet', metadata, spec, ...(status && { status }) }
}

const ROOT = subnet('net', { cidr: '10.1.0.0/16' })
const lease = (at: number, status: Subnet['status'] = { programmedGeneration: 1, expiry: '2031-01-02T09:00:00Z' }) =>
  subnet(`10.1.${at}.0-24`, { cidr: `10.1.${at}.0/24`, parent: 'net', machineName: `m${at}` }, status)

const planned = (subnets: readonly Subnet[], machines: readonly Machine[] = [], isNeeded = false) =>
  plan({ subnets, machines, isNeeded, now: NOW })

const inNetworks = (...networks: string[]): Machine => ({ ...machine('m1'), status: { networks } })

/** Returns a Subnet's condition, such as `True Ready: …`. */
function summarize(actions: readonly Action[], name: string): string {
  const action = actions.find((each) => each.do === 'report' && each.subnet.metadata.name === name)
  const ready = findCondition(action?.do === 'report' ? action.status.conditions : undefined, 'Ready')
  return `${ready?.status} ${ready?.reason}: ${ready?.message}`
}

test('the network is created on demand, in a range that no machine uses', () => {
  assert.equal(planned([]), [])
  for (const [networks, cidr] of [
    [[], '10.244.0.0/16'],
    [['192.0.2.0/24', '10.244.8.0/24'], '10.245.0.0/16'],
    [['10.240.0.0/12'], '10.0.0.0/16'],
  ] as const)
    assert.equal(planned([], [inNetworks(...networks)], true), [
      { do: 'create', cidr, reason: 'a Pod or a Service needs it' },
    ])
  assert.not(planned([ROOT], [], true).some((action) => action.do === 'create'))
})

test('a lease reports that its machine is lost or isolated, until it recovers', () => {
  const statusFor = (held: Subnet, type: string, status: 'True' | 'Unknown') => {
    const conditions = [{ type, status, reason: 'Test', message: '', lastTransitionTime: NOW.toISOString() }]
    const [action] = planned([ROOT, held], [{ ...machine('m1'), status: { conditions } }])
    return action?.do === 'report' ? action.status : {}
  }
  assert.is(statusFor(lease(1), 'Ready', 'Unknown').machineState, 'Lost')
  assert.is(statusFor(lease(1), 'NetworkUnavailable', 'True').machineState, 'Isolated')
  assert.not('machineState' in statusFor(lease(1), 'Ready', 'True'))
  const recovered = statusFor(lease(1, { ...lease(1).status, machineState: 'Lost' }), 'Ready', 'True')
  assert.ok('machineState' in recovered && recovered.machineState === undefined)
})

test('a lease does not report a machine as isolated for having lost its lease repeatedly', () => {
  const stateFor = (phase: 'Isolated' | 'HeldBack', reason: 'MachineLost' | 'DiskFailure' | 'PodNetwork') => {
    const isolation = { phase, reason, message: '', failures: 2, failedAt: NOW.toISOString() }
    return machineStateOf({ status: { isolation } })
  }
  assert.is(stateFor('Isolated', 'MachineLost'), undefined)
  assert.is(stateFor('HeldBack', 'MachineLost'), undefined)
  assert.is(stateFor('Isolated', 'DiskFailure'), 'Isolated')
  assert.is(stateFor('HeldBack', 'PodNetwork'), 'Isolated')
})

test('the network avoids the Service range', () => {
  const [action] = plan({
    subnets: [],
    machines: [],
    isNeeded: true,
    serviceRange: parseRange('10.244.0.0/15'),
    now: NOW,
  })
  assert.is(action?.do === 'create' && action.cidr, '10.246.0.0/16')
})

test('leases expire, and reservations do not', () => {
  const over = { expiry: '2031-01-01T23:59:00Z' }
  const kept = subnet('db', { cidr: '10.1.9.0/24', parent: 'net', reservation: true }, over)
  const actions = planned([ROOT, lease(1), lease(2, over), lease(3, {}), kept])
  const expired = actions.flatMap((action) => (action.do === 'expire' ? action.subnet.metadata.name : []))
  assert.equal(expired, ['10.1.2.0-24'])
})

test('the root Subnet reports its free capacity, and an unchanged status is not written again', () => {
  const [root] = planned([ROOT, lease(1), lease(2)])
    .filter((action) => action.do === 'report')
    .filter((action) => action.subnet === ROOT)
  assert.equal([root?.status.free, root?.status.used, root?.status.ranges], [253, 2, ['10.1.0.0/16']])
  const reported = [ROOT, lease(1)].map((each): Subnet => {
    const action = planned([ROOT, lease(1)]).find(
      (one) => one.do === 'report' && one.subnet.metadata.name === each.metadata.name,
    )
    return { ...each, status: { ...each.status, ...(action?.do === 'report' && action.status) } }
  })
  assert.equal(planned(reported), [])
})

test('the root Subnet reports a problem on any machine or lease', () => {
  const moved = subnet('net', { cidr: '10.9.0.0/16' }, { ranges: ['10.1.0.0/16'] })
  assert.match(
    summarize(planned([moved, lease(1)]), 'net'),
    /^False LeasesOfBefore: 10.1.1.0-24 keep their previous ranges; delete them/,
  )
  assert.match(summarize(planned([moved, lease(1)]), '10.1.1.0-24'), /^undefined|^True InUse/)
  const out = {
    type: 'NetworkReady',
    status: 'False',
    reason: 'NotInNetwork',
    message: 'no nft',
    lastTransitionTime: '',
  } as const
  const troubled: Machine = { ...machine('m7'), status: { conditions: [out] } }
  assert.is(summarize(planned([ROOT], [troubled]), 'net'), 'False NotOnAllMachines: m7: no nft')
})

test.run()
