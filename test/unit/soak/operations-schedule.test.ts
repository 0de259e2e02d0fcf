import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { discardsData, findRemedies } from '../../soak/operations/remedies.ts'
import {
  canRunTogether,
  formatStep,
  KINDS,
  parseSteps,
  type Step,
  scheduleSteps,
} from '../../soak/operations/schedule.ts'
import { asTenant, asUserOf } from '../../soak/operations/tenant.ts'

const test = suite('the steps and remedies of the operations test')
const KIND_COUNT = Object.keys(KINDS).length

function firstSteps(seed: number, count: number): Step[] {
  const steps = scheduleSteps(seed)
  return Array.from({ length: count }, () => steps.next().value)
}

test('the seed determines the steps', () => {
  assert.equal(firstSteps(1, 20), firstSteps(1, 20))
  assert.not.equal(firstSteps(1, 20), firstSteps(2, 20))
})

test('every kind of operation occurs before any repeats', () => {
  const operations = firstSteps(1, KIND_COUNT).flatMap((step) => step.operations)
  assert.is(new Set(operations.slice(0, KIND_COUNT).map(({ kind }) => kind)).size, KIND_COUNT)
})

test('the first eight steps of every seed have the required subjects, and no operation on machines', () => {
  const operations = [/^compose$/m, /^leak-/m, /^killed-/m, /^delete-namespace/m, /^restore-server:/m]
  const crashes = [/\+power-off-primary$/m, /\+power-off-all$/m, /-disk$/m, /(-udp|-link)$/m]
  for (let seed = 1; seed <= 100; seed++) {
    const opening = firstSteps(seed, 8).map(formatStep).join('\n')
    for (const subject of [...operations, ...crashes]) assert.match(opening, subject)
    assert.not.match(opening, /machine|(replace|lose)-server|drain|reboot|upgrade|rotate-ca/)
  }
})

test('a leak and a restore of the server never have a crash, which would excuse their failed requests', () => {
  const names = firstSteps(1, 2_000).map(formatStep)
  const leaks = names.filter((name) => name.includes('leak-'))
  assert.ok(leaks.some((name) => name.includes('+')))
  for (const name of leaks) assert.not.match(name, /power-off|-disk|-udp|-link|kill-|drain|reboot|upgrade/)
  for (const name of names.filter((one) => one.includes('restore-server'))) assert.not.match(name, '+')
})

test('a killed deployment and a deleted namespace occur alone, with another operation and with a crash', () => {
  const steps = firstSteps(1, 2_000)
  for (const kind of ['killed-deploy', 'killed-broken', 'delete-namespace']) {
    const own = steps.filter(({ operations }) => operations.some((one) => one.kind === kind))
    const shapes = own.map(({ operations, crash }) => `${operations.length}${crash ? ' and a crash' : ''}`)
    assert.equal([...new Set(shapes)].sort(), ['1', '1 and a crash', '2', '2 and a crash'], kind)
  }
  assert.not.ok(canRunTogether({ kind: 'delete-namespace', subject: 'db' }, { kind: 'backup', subject: 'notes' }))
})

test('some steps have a crash, and some two operations that change different things', () => {
  const steps = firstSteps(1, 200)
  const pairs = steps.flatMap(({ operations: [first, second] }) => (first && second ? { first, second } : []))
  assert.ok(steps.some(({ crash }) => crash) && pairs.length > 0)
  assert.ok(pairs.every(({ first, second }) => canRunTogether(first, second)))
  assert.not.ok(canRunTogether({ kind: 'deploy', subject: 'web' }, { kind: 'undo', subject: 'web' }))
  assert.ok(canRunTogether({ kind: 'deploy', subject: 'web' }, { kind: 'undo', subject: 'slow' }))
})

test('the printed steps of a seed can be named again', () => {
  const text = firstSteps(3, 400).map(formatStep).join(',')
  assert.is(parseSteps(text, 1).map(formatStep).join(','), text)
})

test('a mistyped step is refused with the choices', () => {
  assert.throws(() => parseSteps('dran', 1), /"dran" is not one of deploy, /)
  assert.throws(() => parseSteps('backup:web', 1), /backup takes db, ledger, notes/)
  assert.throws(() => parseSteps('power-off', 1), /needs an operation/)
  assert.throws(() => parseSteps('lose-server+fail-disk', 1), /leaves the other hosts in service/)
  assert.throws(() => parseSteps('drain+drop-udp', 1), /leaves the other hosts in service/)
  assert.throws(() => parseSteps('leak-pod+kill-agent', 1), /cannot have a crash/)
})

test('remedies are the complete commands in an output', () => {
  const output = `host1 stays cordoned; repeat the command, or run: flotilla uncordon host1
if it is lost, run "flotilla machine remove host1 --force" and repeat this
the changes remain applied; "flotilla undo" reverts a changed object. See /var/lib/flotilla for more
to add a server: flotilla machine add --server HOST
  flotilla why unit/slow@.service; rm file`
  assert.equal(findRemedies(output), [
    'flotilla uncordon host1',
    'flotilla machine remove host1 --force',
    'flotilla why unit/slow@.service',
  ])
})

test("the remedy for a tenant's command runs as the tenant", () => {
  assert.is(asUserOf(asTenant('flotilla compose up'), 'flotilla status'), asTenant('flotilla status'))
  assert.is(asUserOf('flotilla drain host1', 'flotilla status'), 'flotilla status')
})

test('only a lost host is removed by force', () => {
  assert.ok(discardsData('flotilla machine remove host1 --force', ['host2']))
  assert.not.ok(discardsData('flotilla machine remove host1 --force', ['host1']))
  for (const verb of ['revert', 'reset', 'accept'])
    assert.ok(discardsData(`flotilla volume ${verb} pvc/default/data`, []), verb)
  assert.not.ok(discardsData('flotilla drain host1 --cancel', []))
})

test.run()
