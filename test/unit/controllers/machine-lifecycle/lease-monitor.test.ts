import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createLeaseMonitor } from '../../../../controllers/machine-lifecycle/lease-monitor.ts'

const test = suite('lease monitor')
const LEASE_MS = 8_000
const RENEW_MS = 2_000

/** Lets the named machines renew every 2 s from `fromMs` until `untilMs`. */
function renew(
  judge: ReturnType<typeof createLeaseMonitor>,
  machines: readonly string[],
  fromMs: number,
  untilMs: number,
) {
  for (let atMs = fromMs; atMs <= untilMs; atMs += RENEW_MS)
    for (const [i, machine] of machines.entries()) judge.observeLease(machine, `${atMs}`, atMs + i * 300)
}

test('a machine that stops renewing is lost when its lease expires, as long as others renew', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  renew(judge, ['m1', 'm2'], 0, 0)
  for (let atMs = 2_000; atMs <= 8_000; atMs += RENEW_MS) judge.observeLease('m1', `${atMs}`, atMs)
  assert.equal(judge.verdict(8_299), { expired: new Set(), isReliable: true })
  assert.equal(judge.verdict(8_300), { expired: new Set(['m2']), isReliable: true })
})

/** The time after which a machine is lost, if it fails `afterMs` after `late` others were silent for 5 s. */
function measureDetectionMs(late: number, afterMs: number): number {
  const judge = createLeaseMonitor(LEASE_MS)
  const failureMs = 6_000 + afterMs
  for (let atMs = 1_000; ; atMs += 1_000) {
    const isSlow = atMs > 1_000 && atMs < 6_000
    const renewing = ['steady', ...['a', 'b', 'c'].slice(isSlow ? late : 0), ...(atMs <= failureMs ? ['failed'] : [])]
    for (const machine of renewing) judge.observeLease(machine, `${atMs}`, atMs)
    if (judge.verdict(atMs).expired.has('failed')) return atMs - failureMs
  }
}

test('a fleet in which three machines renew late allows all a longer silence, for a minute', () => {
  assert.is(measureDetectionMs(3, 0), 15_000)
  assert.is(measureDetectionMs(2, 0), LEASE_MS)
  assert.is(measureDetectionMs(3, 60_000), LEASE_MS)
  assert.is(measureDetectionMs(3, -5_000), LEASE_MS, 'the others were late because their server failed')
})

test("a machine's own late renewal does not count, so a fleet of three is never busy", () => {
  const judge = createLeaseMonitor(LEASE_MS)
  const machines = ['m1', 'm2', 'm3']
  for (let atMs = 0; atMs <= 38_000; atMs += 1_000) {
    const slow = atMs % 10_000 > 0 && atMs % 10_000 < 5_000 ? machines[Math.floor(atMs / 10_000)] : undefined
    const renewing = machines.filter((machine) => machine !== slow && (machine !== 'm1' || atMs <= 30_000))
    for (const machine of renewing) judge.observeLease(machine, `${atMs}`, atMs)
  }
  assert.equal([...judge.verdict(38_000).expired], ['m1'])
})

test('seeing the same version again is not a renewal', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  judge.observeLease('m1', '1', 0)
  judge.observeLease('m1', '1', 7_000)
  assert.equal([...judge.verdict(8_000).expired], ['m1'])
})

test('lease expiry is not trusted when no machine renews its lease', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  renew(judge, ['m1', 'm2', 'm3'], 0, 20_000)
  for (const nowMs of [26_000, 28_000, 28_600, 100_000]) assert.is(judge.verdict(nowMs).isReliable, false)
})

test('after a total outage each machine gets a full lease', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  renew(judge, ['m1', 'm2', 'm3'], 0, 20_000)
  judge.observeLease('m2', 'back', 60_000)
  assert.equal(judge.verdict(60_000), { expired: new Set(), isReliable: true })
  for (let atMs = 62_000; atMs <= 68_000; atMs += RENEW_MS) judge.observeLease('m2', `${atMs}`, atMs)
  assert.equal([...judge.verdict(67_999).expired], [])
  assert.equal(judge.verdict(68_000), { expired: new Set(['m1', 'm3']), isReliable: true })
})

test('a total outage shorter than a lease does not count against the lease', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  renew(judge, ['m1', 'm2'], 0, 10_000)
  judge.observeLease('m2', 'back', 17_000)
  assert.equal([...judge.verdict(19_000).expired], [])
})

test('one late renewal by the only other machine does not delay marking a machine as lost', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  renew(judge, ['m1', 'm2'], 0, 0)
  judge.observeLease('m1', 'late', 4_100)
  judge.observeLease('m1', 'on time', 6_000)
  judge.observeLease('m1', 'again', 8_000)
  assert.equal(judge.verdict(8_300), { expired: new Set(['m2']), isReliable: true })
})

test('a machine that never renewed gets one lease duration from when it was first seen', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  judge.observeLease('m1', '1', 0)
  judge.register('m2', 1_000)
  for (let atMs = 2_000; atMs <= 8_000; atMs += RENEW_MS) judge.observeLease('m1', `${atMs}`, atMs)
  assert.equal([...judge.verdict(8_999).expired], [])
  assert.equal([...judge.verdict(9_000).expired], ['m2'])
})

test('each machine sets the duration of its lease', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  judge.observeLease('long', '1', 0, 20_000)
  judge.observeLease('short', '1', 0, 2_000)
  judge.observeLease('m1', '1', 0)
  assert.equal([...judge.verdict(1_999).expired], [])
  assert.equal([...judge.verdict(2_000).expired], ['short'])
  assert.equal([...judge.verdict(19_999).expired].toSorted(), ['m1', 'short'])
  assert.ok(judge.verdict(20_000).expired.has('long'))
})

test('even infrequent renewals by a machine prove that the lease monitor is connected', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  judge.observeLease('long', '1', 0, 20_000)
  assert.is(judge.verdict(10_000).isReliable, true)
  assert.is(judge.verdict(11_001).isReliable, false)
})

test('a machine removed from the lease monitor is never reported as stale', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  judge.observeLease('m1', '1', 0)
  judge.forget('m1')
  assert.is(judge.verdict(99_000).expired.size, 0)
})

test('the grace period after an outage does not make an expired lease valid', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  renew(judge, ['m1', 'm2'], 0, 0)
  judge.observeLease('m1', 'back', 60_000)
  assert.is(judge.verdict(60_000).expired.size, 0)
  assert.equal([judge.isExpired('m1', 60_000), judge.isExpired('m2', 60_000)], [false, true])
})

test('a lease that is old when first seen stays expired until a renewal is observed, regardless of clocks', () => {
  const judge = createLeaseMonitor(LEASE_MS)
  judge.observeLease('m1', '1', 0, LEASE_MS, 3_600_000)
  assert.equal([judge.isExpired('m1', 0), judge.verdict(0).expired.size], [true, 0])
  judge.observeLease('m1', '2', 2_000, LEASE_MS, 3_600_000)
  assert.not.ok(judge.isExpired('m1', 2_000))
})

test('an allowed silence ends at its limit, or with the next renewal', () => {
  const monitor = createLeaseMonitor(LEASE_MS)
  renew(monitor, ['m1', 'm2', 'm3'], 0, 0)
  for (const name of ['m1', 'm2']) monitor.allowSilence(name, 60_000)
  renew(monitor, ['m2'], RENEW_MS, RENEW_MS)
  renew(monitor, ['m3'], RENEW_MS, 58_000)
  assert.equal([...monitor.verdict(58_000).expired], ['m2'])
  assert.equal([...monitor.verdict(60_000).expired], ['m1', 'm2'])
})

test.run()
