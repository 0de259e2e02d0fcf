import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chooseAddresses, type Fleet } from '../../../../controllers/dns-names/addresses.ts'
import { findDnsCutoff, findDnsWait } from '../../../../controllers/dns-names/departure.ts'
import { plan } from '../../../../controllers/dns-names/plan.ts'
import type { Records } from '../../../../controllers/dns-names/records.ts'
import { buildStatus } from '../../../../controllers/dns-names/status.ts'
import type { DNSName } from '../../../../crds/dns/dns-name.ts'
import { INGRESS_EXCLUDE_LABEL, PUBLIC_ADDRESS } from '../../../../crds/keys/ingress.ts'
import { REBOOT_LOCK_ANNOTATION } from '../../../../crds/keys/machines.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { FIREWALL_BLOCKED } from '../../../../lib/domain/ingress/machines.ts'
import { withIsolation } from '../../../support/objects/network-conditions.ts'
import {
  addressOf,
  beforeUpgrade,
  condition,
  LOST,
  PROXY_FAILED,
  proxyMachine,
  SERVING,
} from '../../../support/objects/proxy-machines.ts'

const test = suite('the plan of a DNSName')
const [A1, A2] = [addressOf(1), addressOf(2)]
const [M1, M2] = [proxyMachine(1), proxyMachine(2)]
const LEAVING = proxyMachine(2, SERVING, { annotations: { [REBOOT_LOCK_ANNOTATION]: 'now' } })
const SHARING = proxyMachine(3, SERVING, { annotations: { [PUBLIC_ADDRESS]: A2 } })
const at = (seconds: number): Date => new Date(Date.UTC(2026, 0, 1, 0, 0, seconds))

function nameWith(status: DNSName['status'] = {}, spec: Partial<DNSName['spec']> = {}): DNSName {
  return { metadata: { name: 'shop.test' }, spec: { ttlSeconds: 60, ...spec }, status } as DNSName
}

function fleetOf(machines: Machine[], changes: Partial<Fleet> = {}): Fleet {
  return { machines, verdict: { isReliable: true, expired: new Set(['m2']) }, stableForMs: () => 0, ...changes }
}

function choose(machines: Machine[], changes?: Partial<Fleet>): readonly string[] {
  return chooseAddresses(nameWith(), [A1, A2], fleetOf(machines, changes)).addresses
}

function planFor(machines: Machine[], addresses: string[], changes: Partial<Records> = {}, name = nameWith()) {
  const a = addresses.map((value) => ({ value, ttlSeconds: 60 }))
  const records = {
    a,
    aaaa: [],
    cname: [],
    owners: ['own'],
    addressLists: [addresses].filter(({ length }) => length > 0),
    ...changes,
  }
  return plan({ name, ownerID: 'own', records, fleet: fleetOf(machines) })
}

/** The name after the second machine, in this state, was withdrawn at time 0. */
function afterWithdrawing(machine: Machine): DNSName {
  const outcome = { reason: 'Published', message: '', addresses: [A1] } as const
  return nameWith(buildStatus(nameWith({ addresses: [A1, A2] }), outcome, fleetOf([M1, machine]), at(0)))
}

test('lost, failing, isolated, firewalled, excluded, leaving and deleted machines are withdrawn', () => {
  const isolated = [...SERVING, condition('NetworkUnavailable', 'True')]
  const firewalled = [condition('Ready', 'True'), condition('IngressReady', 'True', FIREWALL_BLOCKED)]
  for (const conditions of [LOST, PROXY_FAILED, isolated, firewalled])
    assert.equal(choose([M1, proxyMachine(2, conditions)]), [A1], JSON.stringify(conditions))
  assert.equal(choose([M1, proxyMachine(2, SERVING, { labels: { [INGRESS_EXCLUDE_LABEL]: 'true' } })]), [A1])
  assert.equal(choose([M1, LEAVING]), [A1])
  assert.equal(choose([M1]), [A1])
})

test('a starting proxy keeps its record for a minute after the first one, but gets no new record', () => {
  const unreported = [condition('Ready', 'True')]
  const chooseAfter = (ms: number, published: string[]) => {
    const stableForMs = (machine: string): number => (machine === 'm1' ? ms : 3_600_000)
    return chooseAddresses(nameWith(), published, fleetOf([M1, proxyMachine(2, unreported)], { stableForMs }))
  }
  assert.equal(chooseAfter(59_000, [A1, A2]), { addresses: [A1, A2], isProvisional: true })
  assert.equal(chooseAfter(60_000, [A1, A2]), { addresses: [A1], isProvisional: false })
  assert.equal(chooseAfter(0, [A1]).addresses, [A1])
  assert.equal(choose([M1, proxyMachine(2, unreported, LEAVING.metadata)]), [A1])
})

test('a shared address stays while one of its machines serves', () => {
  assert.equal(choose([M1, M2, SHARING]), [A1, A2])
  assert.equal(choose([M1, proxyMachine(2, LOST), SHARING]), [A1, A2])
})

test('nothing is removed during an outage of the control plane, or for one lease after it', () => {
  const machines = [M1, proxyMachine(2, LOST)]
  assert.equal(choose(machines, { verdict: { isReliable: false, expired: new Set(['m2']) } }), [A1, A2])
  assert.equal(choose(machines, { verdict: { isReliable: true, expired: new Set() } }), [A1, A2])
})

test('a returning machine must be stable, briefly after a planned reboot, unless it is the only one', () => {
  const chooseAfter = (ms: number, absent: Machine, other = M1) =>
    chooseAddresses(afterWithdrawing(absent), [A1], fleetOf([other, M2], { stableForMs: () => ms })).addresses
  const lost = proxyMachine(2, LOST)
  assert.equal([chooseAfter(119_000, lost), chooseAfter(120_000, lost)], [[A1], [A1, A2]])
  assert.equal([chooseAfter(9_000, LEAVING), chooseAfter(10_000, LEAVING)], [[A1], [A1, A2]])
  assert.equal(chooseAfter(0, lost, proxyMachine(1, PROXY_FAILED)), [A2])
})

test('a held-back machine is withdrawn unless it is the last, and a declared repair ends its probation', () => {
  const heldBack = withIsolation(M2, { phase: 'HeldBack', reason: 'DiskFailure' })
  assert.equal(choose([M1, heldBack]), [A1])
  assert.equal(choose([heldBack]), [A2])
  const chooseWith = (failures: number): readonly string[] => {
    const returned = withIsolation(M2, { phase: 'InService', failures })
    return chooseAddresses(afterWithdrawing(heldBack), [A1], fleetOf([M1, returned])).addresses
  }
  assert.equal([chooseWith(1), chooseWith(0)], [[A1], [A1, A2]])
})

test('a held-back machine takes over from the last healthy one before its reboot', () => {
  assert.equal(choose([withIsolation(M1, { phase: 'HeldBack', reason: 'DiskFailure' }), LEAVING]), [A1])
  assert.equal(choose([withIsolation(M1, { phase: 'Isolated', reason: 'DiskFailure' }), LEAVING]), [A2])
})

test('a returning machine must be stable even if it first reports no address, or another one', () => {
  const outcome = { reason: 'Published', message: '', addresses: [A1] } as const
  const withdrawn = afterWithdrawing(proxyMachine(2, LOST))
  const withoutAddress = { ...M2, metadata: { name: 'm2' }, status: { ...M2.status, addresses: [] } }
  const renumbered = proxyMachine(2, SERVING, { annotations: { [PUBLIC_ADDRESS]: addressOf(3) } })
  for (const returning of [withoutAddress, renumbered]) {
    const name = nameWith(buildStatus(withdrawn, outcome, fleetOf([M1, returning]), at(180)))
    for (const machine of [returning, M2])
      assert.equal(chooseAddresses(name, [A1], fleetOf([M1, machine])).addresses, [A1])
  }

  const republished = { ...outcome, addresses: [A1, addressOf(3)] }
  assert.is(buildStatus(withdrawn, republished, fleetOf([M1, renumbered]), at(300)).withdrawn, undefined)
  assert.is(buildStatus(withdrawn, outcome, fleetOf([M1]), at(300)).withdrawn, undefined)
})

test('a rebooted machine returns while it still holds its lock, but not during the trial of a release', () => {
  const rebooted = { ...LEAVING, spec: { desiredUpdate: { version: '2', bootID: 'earlier' } } }
  assert.equal(choose([M1, rebooted]), [A1, A2])
  assert.equal(choose([M1, { ...rebooted, status: { ...rebooted.status, update: { phase: 'Trial' } } }]), [A1])
})

test('the last address is never removed', () => {
  assert.is(planFor([LEAVING], [A2]).update, undefined)
  const { reason, update } = planFor([proxyMachine(2, LOST)], [A2])
  assert.equal([reason, update], ['NoHealthyProxy', undefined])
})

test('an address is removed while another stays, or else together with its replacement', () => {
  const changesOf = (machines: Machine[], published: string[]) => {
    const { add = [], remove = [] } = planFor(machines, published).update ?? {}
    return [add, remove].map((records) => records.map(({ value }) => value))
  }
  assert.equal(changesOf([M1, proxyMachine(3)], [A1, A2]), [[A1], [A2]])
  assert.equal(changesOf([M1, proxyMachine(3)], [A2]), [[A1], [A2]])
})

test('a name is claimed before any of its addresses changes', () => {
  const { add, remove } = planFor([M1, proxyMachine(2, PROXY_FAILED)], [A2], { owners: [] }).update ?? {}
  assert.equal([add?.map(({ value }) => value), remove], [['flotilla-owner=own'], []])
})

test('a list of addresses is not split again for a machine of an earlier release', () => {
  const machines = [M1, beforeUpgrade(M2)]
  assert.is(planFor(machines, [A1, A2]).update, undefined)
  assert.is(planFor(machines, [A1, A2], { addressLists: [[A1], [A2]] }).update, undefined)
})

test('private addresses are published only in a private zone', () => {
  const machines = [proxyMachine(1, SERVING, { annotations: { [PUBLIC_ADDRESS]: '10.0.0.1' } })]
  const { reason, update } = planFor(machines, [])
  assert.equal([reason, update], ['NoPublicAddress', undefined])
  assert.is(planFor(machines, [], {}, nameWith({}, { private: true })).update?.add?.[0]?.value, '10.0.0.1')
})

test('a restored fleet does not inherit a name that the original has released', () => {
  const { reason, update } = planFor([M1], [A1], { owners: [] }, nameWith({ otherOwnerID: 'original' }))
  assert.equal([reason, update], ['OwnedByAnotherFleet', undefined])
})

test('a reboot waits for the withdrawal and one TTL, except with the last or a shared address', () => {
  const waits = (name: DNSName, seconds: number, others = [M1]): boolean =>
    findDnsWait(LEAVING, { names: [name], machines: [...others, M2], now: at(seconds) }) !== undefined
  const published = nameWith({ addresses: [A1, A2] })
  assert.ok(waits(published, 0))
  assert.not(waits(published, 0, []))
  assert.not(waits(published, 0, [M1, SHARING]))
  assert.equal([waits(afterWithdrawing(LEAVING), 59), waits(afterWithdrawing(LEAVING), 60)], [true, false])
})

test('a failing provider delays a reboot by at most two minutes', () => {
  const names = [nameWith({ addresses: [A1, A2], conditions: [condition('Ready', 'False', 'ProviderFailed')] })]
  assert.ok(findDnsWait(LEAVING, { names, machines: [M1, LEAVING], now: at(119) }))
  assert.not(findDnsWait(LEAVING, { names, machines: [M1, LEAVING], now: at(120) }))
})

test('only a maintenance window that is too short for the TTL cuts the wait short', () => {
  const names = [nameWith(), nameWith({}, { ttlSeconds: 600 })]
  const cutoffIn = (seconds: number) => findDnsCutoff({ isOpen: true, openedAt: at(0), closesAt: at(seconds) }, names)
  assert.equal([60, 300, 600, 3_600].map(cutoffIn), [at(30), at(240), at(540), undefined])
})

test('a dry run of a takeover changes no record, and remembers the owner', () => {
  const name = nameWith({ otherOwnerID: 'original' }, { dryRun: true, takeOverFrom: 'original' })
  const { reason, update, otherOwnerID } = planFor([M1], [A2], { owners: ['original'] }, name)
  assert.equal([reason, update, otherOwnerID], ['DryRun', undefined, 'original'])
})

test.run()
