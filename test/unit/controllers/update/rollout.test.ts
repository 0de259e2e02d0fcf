/** Invariants of complete in-memory rollouts, with failures. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Random, seeded } from '../../../support/inputs/random.ts'
import { Fleet, machineOf, policyOf, type Snapshot } from './fleet.ts'

const test = suite('rollouts')

const release = { version: '2.0' }
const named = (count: number) => Array.from({ length: count }, (_, at) => machineOf(`m${at}`))

const MOST = 20

test('203 machines update to 2.0, canary first, within maxUnavailable', () => {
  const random = seeded(1)
  const fleet = new Fleet([policyOf({ release, maxUnavailable: MOST })], named(203))
  let [received, steps, most] = [fleet.look(), 0, 0]
  while (fleet.policy.status?.phase !== 'Complete') {
    assert.ok(++steps < 5_000, `it does not end: ${JSON.stringify(fleet.policy.status?.conditions)}`)
    received = step(fleet, random, received)
    const { down } = fleet
    assert.ok(down.length <= MOST, `step ${steps}: ${down}`)
    for (const name of down)
      assert.ok(fleet.policy.status?.holders?.includes(`id-${name}`), `${name} has no reboot lock`)
    if (fleet.policy.status?.stage === 'canary') assert.ok(down.length <= 1, `${down} are canaries`)
    most = Math.max(most, down.length)
  }
  assert.ok(most > MOST / 2, `only ${most} went together`)
  assert.equal(fleet.versions(), { '2.0': 203 })
  fleet.settle()
  for (const { metadata, spec } of fleet.machines.values())
    assert.equal([metadata.annotations ?? {}, spec?.unschedulable ?? false, spec?.taints ?? []], [{}, false, []])
})

/** Controllers crash between any two writes, and one has a stale view of machines, policies or both. */
function step(fleet: Fleet, random: Random, received: Snapshot): Snapshot {
  fleet.pass(5_000)
  const now = fleet.look()
  const late = {
    policies: (random.chance(0.2) ? received : now).policies,
    machines: (random.chance(0.9) ? received : now).machines,
  }
  fleet.control(random.chance(0.3) ? late : now, random.chance(0.3) ? random.below(5) : undefined)
  for (const name of fleet.machines.keys()) {
    if (random.chance(0.7)) fleet.drain(name)
    if (random.chance(0.5)) fleet.play(name)
  }
  const some = `m${random.below(fleet.machines.size)}`
  fleet.setReady(some, !random.chance(0.05))
  for (const [name, machine] of fleet.machines) if (isSilent(machine) && random.chance(0.2)) fleet.setReady(name, true)
  return random.chance(0.05) ? fleet.look() : received
}

function isSilent({ status }: Snapshot['machines'][number]): boolean {
  return status?.conditions?.some(({ type, status: reported }) => type === 'Ready' && reported !== 'True') ?? false
}

test('a bad release halts on the first machine, and no other gets a reboot lock', () => {
  const fleet = new Fleet([policyOf({ release, maxUnavailable: '20%' })], named(50))
  const lockHolders = new Set<string>()
  for (let round = 0; round < 50; round++) {
    fleet.settle({ bad: ['2.0'] })
    for (const { machine = '' } of fleet.policy.status?.grants ?? []) lockHolders.add(machine)
    fleet.pass(600_000)
  }
  const { status } = fleet.policy
  assert.equal(fleet.versions(), { '1.0': 50 })
  assert.equal([status?.phase, status?.failed, status?.holders], ['Halted', 1, []])
  assert.match(status?.haltedReason ?? '', /^m\d+: its units fail$/)
  assert.equal(
    status?.blocked?.map(({ version }) => version),
    ['2.0'],
  )
  assert.is([...fleet.machines.values()].filter(({ status: { bootID } = {} }) => !bootID?.endsWith('-1')).length, 1)
})

test.run()
