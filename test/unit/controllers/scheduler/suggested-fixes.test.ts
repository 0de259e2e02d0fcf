/** The change that the scheduler suggests for a unit that it cannot place. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../controllers/scheduler/plan.ts'
import { diagnose } from '../../../../controllers/scheduler/simulate.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { brief, east, file, host, on } from './placement-objects.ts'

const test = suite('suggested fixes')

/** A placement requirement, and the exact fix suggested for m1. */
const FIXES: readonly (readonly [title: string, unit: Unit, others: readonly Unit[], fix: string])[] = [
  [
    'one command adds all missing metadata',
    file('a.service', 'MachineMetadata="region=north" "disk=ssd" "tier=gold"'),
    [],
    'kubectl label --overwrite machine m1 region=north tier=gold',
  ],
  [
    'an invalid label is not suggested',
    file('a.service', 'MachineMetadata=disk!=ssd'),
    [],
    'remove MachineMetadata=disk!=ssd, which is not a valid machine label; spec.placement.machineSelector supports negation and prefixed labels',
  ],
  [
    'the fix for a missing peer is to apply it',
    file('a.service', 'MachineOf=b.service'),
    [],
    'apply b.service, or remove MachineOf=b.service',
  ],
  [
    'the fix for a pending peer is to run why on it',
    file('a.service', 'MachineOf=b.service'),
    [file('b.service', 'MachineID=x')],
    'get b.service scheduled: flotilla why unit/b.service',
  ],
  [
    'a pattern is not a valid peer',
    file('a.service', 'MachineOf=b@*.service'),
    [],
    'name one unit in MachineOf= instead of b@*.service: patterns are not supported',
  ],
  [
    'the fix for a conflict names the unit that declares it',
    file('a.service', ''),
    [file('b.service', 'Conflicts=a*', on('m1'))],
    'move b.service off m1, or remove a.service from the Conflicts of b.service',
  ],
]

for (const [title, requesting, others, fix] of FIXES)
  test(title, () => {
    const found = diagnose(requesting, { machines: [east], units: [requesting, ...others], now: new Date() })
    assert.equal(
      found?.smallest?.refusals.map((each) => each.fix),
      [fix],
    )
  })

test("a machine's name in MachineID is explained, and the fix is that machine's ID", () => {
  const requesting = file('a.service', 'MachineID=m2')
  const found = diagnose(requesting, { machines: [east, host('m2')], units: [requesting], now: new Date() })
  assert.equal(
    found?.smallest?.refusals.map(({ reason, fix }) => [reason, fix]),
    [["MachineID=m2 is a machine's name, not its ID", 'set MachineID=m2m2m2m20123']],
  )
})

test('the suggested change is the smallest one and is sufficient', () => {
  const requesting = file('a.service', 'MachineMetadata=disk=nvme')
  const cordoned = host('m2', { region: 'west' }, { unschedulable: true })
  const found = diagnose(requesting, { machines: [cordoned, east], units: [requesting], now: new Date() })
  assert.equal(
    found?.machines.map(({ refusals }) => refusals.length),
    [1, 2],
  )
  assert.equal(
    found?.smallest?.refusals.map(({ fix }) => fix),
    ['kubectl label --overwrite machine m1 disk=nvme'],
  )
  const changed = host('m1', { disk: 'nvme' })
  assert.equal(plan({ units: [requesting], machines: [cordoned, changed], assumed: new Map() }).map(brief), [
    'a.service bind m1',
  ])
})

test.run()
