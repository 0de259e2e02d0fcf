import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { PACKAGE } from '../../../../support/fakes/upgrade-hosts.ts'
import { policyOf } from '../fleet.ts'
import { UpgradeFleet } from './fleet.ts'

const test = suite('upgrade controller')

const phases = ({ status }: UpgradeFleet) => status.hosts.map(({ phase }) => phase).join(' ')

test('without a policy, servers go one at a time with the leader last, then machines in the default stages', async () => {
  const fleet = new UpgradeFleet('a b c d e f g h i j k l s1 s2 s3')
  assert.equal(await fleet.rollOut(), ['s2', 's3', 's1', 'a', 'b', 'c d e f', 'g h i j k', 'l'])
  assert.equal([fleet.status.phase, fleet.status.upgraded, fleet.status.lockID], ['Complete', 15, undefined])
})

const ALL = [{ name: 'all' }]
const inRack = (rack: string) => ({ name: rack, machineSelector: { matchLabels: { rack } } })
const ONE_BY_ONE = ['a1', 'a2', 'a3', 'b1', 'b2']
const POLICIES: readonly [string, Parameters<typeof policyOf>[0], string[]][] = [
  ['maxUnavailable limits a stage', { stages: ALL, maxUnavailable: 2 }, ['a1', 'a2 a3', 'b1 b2']],
  [
    'groups limit a stage',
    { stages: ALL, maxUnavailable: 5, groups: [{ label: 'rack', maxUnavailable: 1 }] },
    ['a1', 'a2 b1', 'a3 b2'],
  ],
  ['custom stages set the order', { stages: [inRack('b')], maxUnavailable: 5 }, ['b1', 'b2', 'a1 a2 a3']],
  ['an empty stage is skipped', { stages: [inRack('z')] }, ONE_BY_ONE],
  ['pauses and approvals do not apply', { stages: [{ ...inRack('a'), pause: '7d', approval: true }] }, ONE_BY_ONE],
  [
    'a policy that allows no reboot allows an upgrade',
    { paused: true, strategy: 'off', maxUnavailable: '0%', windows: [{ start: '04:00', length: '1h' }] },
    ONE_BY_ONE,
  ],
]
for (const [name, spec, expected] of POLICIES)
  test(name, async () => {
    assert.equal(await new UpgradeFleet('a1 a2 a3 b1 b2', [policyOf(spec)]).rollOut(), expected)
  })

test('a rollback halts all policies, frees reboots, and is retried only on request', async () => {
  const policies = ['a', 'b'].map((rack) => policyOf({ machineSelector: inRack(rack).machineSelector }, rack))
  const fleet = new UpgradeFleet('a b', policies)
  assert.equal(await fleet.rollOut('rolled-back'), ['a'])
  fleet.machines.delete('a')
  await fleet.reconcile(10_000)
  assert.equal([fleet.status.phase, fleet.status.lockID, fleet.hosts.started], ['Halted', undefined, ['a']])
  fleet.setPower('a', 'on')
  fleet.request()
  assert.equal(await fleet.rollOut(), ['a', 'b'])
})

for (const result of ['upgraded', 'rolled-back'] as const)
  test(`a crash before any write neither repeats nor overlaps an installation that ends as ${result}`, async () => {
    const createFleet = () => new UpgradeFleet('a b s1 s2 s3', [policyOf()])
    const undisturbed = createFleet()
    const expected = await undisturbed.rollOut(result)
    for (let write = 1; write <= undisturbed.writes; write++) {
      const fleet = createFleet()
      fleet.crashAt = write
      assert.equal(await fleet.rollOut(result), [...new Set(fleet.hosts.started)])
      assert.equal([fleet.hosts.started.length, fleet.status.phase], [expected.length, undisturbed.status.phase])
    }
  })

test('a controller that returns after the deadline reads the result of its own host', async () => {
  const fleet = new UpgradeFleet('a s1')
  await fleet.reconcile()
  fleet.hosts.finish('rolled-back')
  await fleet.reconcile(60)
  assert.is(phases(fleet), 'Staged RolledBack')
})

test('a host that reports no result halts the upgrade until it reports success', async () => {
  const fleet = new UpgradeFleet('a b')
  await fleet.reconcile()
  fleet.setPower('a', 'off')
  await fleet.reconcile(5)
  assert.is(phases(fleet), 'Installing Staged')
  await fleet.reconcile(5)
  assert.equal([fleet.status.phase, fleet.status.lockID], ['Halted', undefined])
  fleet.hosts.finish()
  fleet.setPower('a', 'on')
  assert.equal(await fleet.rollOut(), ['b'])
})

test('a machine that is off blocks neither others nor reboots, causes no writes, and catches up', async () => {
  const fleet = new UpgradeFleet('a b c', [policyOf()])
  fleet.setPower('a', 'off')
  assert.equal(await fleet.rollOut(), ['b', 'c'])
  await fleet.reconcile(1)
  const { writes } = fleet
  await fleet.reconcile(10_000)
  assert.equal([fleet.status.phase, fleet.status.lockID, fleet.writes], ['Incomplete', undefined, writes])
  for (const name of ['a', 'joined-later']) fleet.setPower(name, 'on')
  assert.equal([await fleet.rollOut(), fleet.status.phase], [['a'], 'Complete'])
})

test('a machine that is rebooting is awaited, and not reported as off', async () => {
  const fleet = new UpgradeFleet('a', [policyOf({}, 'base', { holders: ['id-a'] })])
  fleet.setPower('a', 'off')
  await fleet.reconcile()
  await fleet.reconcile(5)
  assert.is(fleet.status.phase, 'RollingOut')
  assert.match(fleet.status.message, 'waiting for the reboot of a,')
})

test('removing a machine that is off completes the upgrade', async () => {
  const fleet = new UpgradeFleet('a b')
  fleet.setPower('a', 'off')
  await fleet.rollOut()
  fleet.machines.delete('a')
  await fleet.reconcile()
  assert.is(fleet.status.phase, 'Complete')
})

test('a server that is off holds up all other hosts, also after a new request', async () => {
  const fleet = new UpgradeFleet('a s1 s2 s3')
  await fleet.reconcile()
  fleet.setPower('s3', 'off')
  assert.equal(await fleet.rollOut(), ['s2'])
  fleet.request()
  assert.equal(await fleet.rollOut(), [])
  fleet.setPower('s3', 'on')
  assert.equal(await fleet.rollOut(), ['s3', 's1', 'a'])
})

test('no server restarts while an etcd member is down', async () => {
  const fleet = new UpgradeFleet('s1 s2')
  fleet.hosts.downMember = 's3'
  assert.equal(await fleet.rollOut(), [])
  assert.match(fleet.status.message, 'etcd member s3')
  fleet.hosts.downMember = undefined
  assert.equal(await fleet.rollOut(), ['s2', 's1'])
})

test('another build is installed, a newer version is not replaced, and refusals stop no other machine', async () => {
  const fleet = new UpgradeFleet('a b c d e')
  fleet.hosts.get('a').isDiskFull = true
  fleet.hosts.setInstalled('b', { architecture: 'arm64' })
  fleet.hosts.setInstalled('c', { order: 'newer' })
  fleet.hosts.setInstalled('d', { order: 'same', build: 'new' })
  fleet.hosts.setInstalled('e', { order: 'same' })
  await fleet.rollOut()
  assert.equal([fleet.status.phase, phases(fleet)], ['Incomplete', 'Unchanged Refused Skipped UpToDate Upgraded'])
})

test('a host is checked again just before it installs', async () => {
  const fleet = new UpgradeFleet('a b c')
  await fleet.reconcile()
  fleet.hosts.setInstalled('b', { order: 'newer' })
  fleet.hosts.get('c').packages.length = 0
  await fleet.rollOut()
  await fleet.rollOut()
  assert.equal([fleet.hosts.started, fleet.hosts.get('c').packages], [['a', 'c'], [PACKAGE.sha256]])
})

test('a store migration needs consent', async () => {
  const fleet = new UpgradeFleet('a s1')
  const packages = [{ ...PACKAGE, storeFormats: 'etcd=3' }]
  fleet.request({ packages })
  assert.equal(await fleet.rollOut(), [])
  fleet.request({ packages, allowStoreMigration: true })
  assert.equal(await fleet.rollOut(), ['s1', 'a'])
})

test("another client's installation finishes first", async () => {
  const fleet = new UpgradeFleet('s1 s2')
  fleet.hosts.get('s1').attempt = { id: 'other', state: 'running', message: '' }
  assert.equal(await fleet.rollOut(), ['s1', 's2'])
  assert.equal(fleet.hosts.started, ['s2'])
})

test('a reboot that wins the race for the lock goes first, and a stuck one does not suspend reboots forever', async () => {
  const fleet = new UpgradeFleet('a', [policyOf()])
  fleet.planOnce()
  await fleet.stepHosts()
  fleet.planOnce()
  fleet.setPolicyStatus({ upgradeLockID: 'of an earlier suspension' })
  fleet.planOnce()
  assert.is(phases(fleet), 'Staged')
  fleet.setPolicyStatus({ holders: ['locksmith-host'] })
  assert.equal(await fleet.rollOut(), [])
  assert.match(fleet.status.message, 'waiting for the reboot of locksmith-host')
  assert.ok(fleet.status.lockID)
  await fleet.reconcile(30)
  assert.equal([fleet.status.phase, fleet.status.lockID], ['Incomplete', undefined])
  fleet.setPolicyStatus({ holders: [] })
  assert.equal(await fleet.rollOut(), ['a'])
})

test('a cancellation keeps reboots suspended until the installing host has finished', async () => {
  const fleet = new UpgradeFleet('a b')
  await fleet.reconcile()
  fleet.request({ cancel: true })
  await fleet.reconcile()
  assert.ok(fleet.status.lockID)
  await fleet.rollOut()
  assert.equal([fleet.status.phase, fleet.status.lockID, phases(fleet)], ['Canceled', undefined, 'Upgraded Staged'])
})

test('a cancellation stops an installation that is recorded but has not begun', async () => {
  const fleet = new UpgradeFleet('a')
  fleet.planOnce()
  await fleet.stepHosts()
  fleet.planOnce()
  fleet.planOnce()
  assert.is(phases(fleet), 'Installing')
  fleet.request({ cancel: true })
  assert.equal([await fleet.rollOut(), fleet.status.phase], [[], 'Canceled'])
})

test('a new package takes over once the installing host has finished', async () => {
  const fleet = new UpgradeFleet('a b')
  await fleet.reconcile()
  fleet.request({ packages: [{ ...PACKAGE, sha256: 'b'.repeat(64), build: 'fixed' }] })
  assert.equal(await fleet.rollOut(), ['a', 'a', 'b'])
})

test.run()
