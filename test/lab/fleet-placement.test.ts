// extended, deadline: 90 s
/**
 * Every placement rule on three real machines, in [X-Fleet] and in spec.placement. All units are created together in
 * one cluster; each row then checks where systemd runs its unit.
 */
import * as assert from 'uvu/assert'
import { isActive, type LabFleet, startLabFleet, type TestUnitSpecs } from '../support/lab/lab-fleet.ts'
import { suiteOf } from '../support/requirements.ts'
import { FIRST, LABELS, ROWS } from './fleet-placement-rows.ts'

const test = suiteOf('rules of placement', { needs: ['lab'] })
let lab: LabFleet
let running: Readonly<Record<string, readonly string[]>>

const id = (machine: string) => lab.ids[machine] ?? ''
const wanted = (): TestUnitSpecs =>
  Object.fromEntries(
    ROWS.map(([, name, buildRequest]) => [name, typeof buildRequest === 'function' ? buildRequest(id) : buildRequest]),
  )

test.before(async () => {
  lab = await startLabFleet(3)
  await Promise.all(Object.entries(LABELS).map(([machine, labels]) => lab.label(machine, ...labels)))
  await lab.apply(FIRST)
  await lab.waitForUnit('grim.service', ({ spec }) => spec.machineName === 'm2')
  await lab.apply(wanted())
  for (const [, name, , outcome] of ROWS) {
    if (typeof outcome !== 'string') await lab.waitUntilUnscheduled(name)
    else if (outcome.includes(','))
      for (const at of outcome.split(',')) await lab.waitForUnit(copyOf(name, at), isActive)
    else await lab.waitForUnit(name, isActive)
  }
  running = await lab.running()
})
test.after(async () => {
  await lab?.[Symbol.asyncDispose]()
})

/** The instance that a Global unit has on a machine. */
function copyOf(name: string, machine: string): string {
  return name.replace(/\.service$/, `.${machine}.service`)
}
for (const [promise, name, , outcome] of ROWS)
  test(promise, async () => {
    const machines = running[name] ?? []
    if (outcome === '*') assert.is(machines.length, 1)
    else if (typeof outcome === 'string') assert.is(machines.join(), outcome)
    else {
      assert.equal(machines, [])
      assert.match(await lab.waitUntilUnscheduled(name), outcome)
    }
  })

const REFUSED: readonly (readonly [why: string, ...lines: string[]])[] = [
  ['unresolvable requirements: peer "a.service" matches conflict "a*"', 'MachineOf=a.service', 'Conflicts=a*'],
  ['unresolvable requirements: peer "a.service" matches replace "a*"', 'MachineOf=a.service', 'Replaces=a*'],
  ['MachineID cannot be used with Peers', 'MachineID=1', 'MachineOf=a.service'],
  ['MachineID cannot be used with Conflicts', 'MachineID=1', 'Conflicts=a.service'],
  ['MachineID cannot be used with Global', 'MachineID=1', 'Global=false'],
  ['MachineID cannot be used with Replaces', 'X-ConditionMachineID=1', 'Replaces=a.service'],
  ['Global cannot be used with Peers', 'Global=true', 'MachineOf=a.service'],
  ['Global cannot be used with Replaces', 'Global=true', 'Replaces=a.service'],
  ['Conflicts cannot be used with Replaces', 'Conflicts=b.service', 'Replaces=a.service'],
]

const optionsOf = (lines: readonly string[]) =>
  [...lines.map((line) => `X-Fleet ${line}`), 'Service ExecStart=/bin/true'].map((line) => {
    const [, section, name, value] = /^(\S+) ([^=]+)=(.*)$/.exec(line) ?? []
    return { section, name, value }
  })

for (const [why, ...lines] of REFUSED)
  test(`rejected on create and on update: ${why}`, async () => {
    for (const name of ['never.service', 'bogus.service']) {
      const { status, body } = await lab.request('PUT', `units/${name}`, { name, options: optionsOf(lines) })
      assert.equal([status, (body as { error: { message: string } }).error.message], [400, why])
    }
  })

test('kubectl gets the same rejections, for unit files and for fields', async () => {
  const files = Object.fromEntries(REFUSED.map(([, ...xFleet], i) => [`file-${i}.service`, { xFleet }]))
  const fields = {
    'field-1.service': { placement: { machineID: '1', conflicts: ['a.service'] } },
    'field-2.service': { placement: { global: true, machineOf: ['a.service'] } },
    'field-3.service': { placement: { machineMetadata: ['region'] } },
    'field-4.service': {
      placement: {
        machineSelector: { matchExpressions: [{ key: 'cpus', operator: 'Gt' as const, values: ['many'] }] },
      },
    },
  }
  const output = await lab.applyRefused({ ...files, ...fields })
  for (const [why] of REFUSED) assert.ok(output.replaceAll('\\"', '"').includes(why), `${why}: ${output}`)
  for (const why of ['spec.placement: ', 'must be a single key=value pair', 'must contain exactly one integer'])
    assert.ok(output.includes(why), `${why}: ${output}`)
  const refused = [...Object.keys(files), ...Object.keys(fields)]
  const stored = new Set((await lab.fleet.listUnitFiles()).map(({ name }) => name))
  assert.equal(
    refused.filter((name) => stored.has(name)),
    [],
  )
})

test('MachineOf targets run on the requested machines, and loaded units do not run', () => {
  const names = ['lead-a.service', 'lead-c.service', 'lead-loaded.service', 'lead-global.service', 'web@1.service']
  assert.equal(
    names.map((name) => (running[name] ?? []).join()),
    ['m2', 'm1', '', 'm3', 'm2'],
  )
})

test('the PlacementSupported condition names an ignored placement value', async () => {
  const condition = '-o=jsonpath={.status.conditions[?(@.type=="PlacementSupported")].message}'
  assert.match(
    await lab.kubectl('get', 'unit', 'meta-loose.service', condition),
    /MachineMetadata=region=south disk=tape/,
  )
})

test('"flotilla why" lists the reason for each machine and the smallest change that would fix it', async () => {
  const output = await lab.why('meta-none.service')
  assert.match(output, /0 of 3 machines are available/)
  for (const machine of lab.machines) assert.match(output, new RegExp(`${machine}: has no metadata region=south`))
  assert.match(output, /kubectl label --overwrite machine m\d region=south/)
  assert.match(await lab.why('c-name.service'), /m2: conflicts with base\.service/)
})

test('the change that "flotilla why" suggests makes the unit schedulable', async () => {
  await lab.apply({ 'gold.service': { xFleet: 'MachineMetadata=tier=gold' } })
  await lab.waitUntilUnscheduled('gold.service')
  const [, machine = ''] = /kubectl label --overwrite machine (m\d) tier=gold/.exec(await lab.why('gold.service')) ?? []
  await lab.label(machine, 'tier=gold')
  assert.equal(await lab.activeOn('gold.service'), [machine])
})

test('list-units and systemd agree on every unit of every machine', async () => {
  assert.equal(await lab.disagreements(), [])
})

test.run()
