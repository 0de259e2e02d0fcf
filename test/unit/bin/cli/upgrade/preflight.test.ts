import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { RULES } from '../../../../../bin/cli/upgrade/preflight/index.ts'
import { appliesTo, evaluate, type Fleet, type Rule, SOURCES } from '../../../../../bin/cli/upgrade/preflight/rule.ts'
import type { ApiObject } from '../../../../../crds/kind/kind.ts'
import packageFile from '../../../../../package.json' with { type: 'json' }
import { CASES, type Lists } from './preflight-cases.ts'

const test = suite('upgrade preflight')
const NOW = new Date('2026-01-01T00:00:00Z')
const NO_FAILURES = new Map()

const only = (version: string) => ({ oldest: version, newest: version })

/** Has only the lists that the rule declares. */
function fleetFor({ reads }: Rule, lists: Lists): Partial<Fleet> {
  const entries = reads.map((source) => {
    const { kind } = SOURCES[source].type
    return [source, (lists[source] ?? []).map((object) => ({ ...object, kind }))]
  })
  return Object.fromEntries(entries)
}

function findRule(subjectStart: string): Rule {
  const rule = RULES.find(({ subject }) => subject.startsWith(subjectStart))
  assert.ok(rule, subjectStart)
  return rule
}

function isMarked({ metadata }: ApiObject): boolean {
  return (
    metadata.name.startsWith('affected') || (metadata.name === 'same-namespace' && metadata.namespace === 'affected')
  )
}

for (const [subjectStart, lists] of Object.entries(CASES))
  test(`names only the affected objects: ${subjectStart}`, () => {
    const rule = findRule(subjectStart)
    const fleet = fleetFor(rule, lists)
    const marked = (Object.values(fleet).flat() as ApiObject[]).filter(isMarked)
    assert.ok(marked.length > 0)
    assert.equal(new Set(rule.find(fleet as Fleet, NOW)), new Set(marked))
  })

test('every rule has a case, and finds nothing in an empty fleet', () => {
  assert.equal(Object.keys(CASES).map(findRule), RULES)
  for (const rule of RULES) assert.is(evaluate(rule, fleetFor(rule, {}), NO_FAILURES, NOW), undefined, rule.subject)
})

test('no loaded image is named if the repository accepts no uploads', () => {
  const rule = findRule('loaded images')
  for (const spec of [{ suspend: true }, { readOnly: true }]) {
    const fleet = fleetFor(rule, { ...CASES['loaded images'], backupRepositories: [{ spec }] })
    assert.is(evaluate(rule, fleet, NO_FAILURES, NOW), undefined)
  }
})

test('a repository that has only backups of volumes is named', () => {
  const rule = findRule('repositories with backups')
  const backupRepositories = [{ metadata: { name: 'default' } }]
  const fleet = fleetFor(rule, { backupRepositories, volumeBackups: [{ status: { phase: 'Completed' } }] })
  assert.equal(evaluate(rule, fleet, NO_FAILURES, NOW), { is: 'affected', rule, objects: ['backuprepository/default'] })
})

test('a rule applies only if the upgrade crosses its release, from one that has its kinds', () => {
  const rule = findRule('repositories with backups')
  assert.is(appliesTo(rule, only('0.3.0'), '0.4.0'), true)
  assert.is(appliesTo(rule, only('0.3.0'), '0.3.0'), false)
  assert.is(appliesTo(rule, only('0.4.0'), '0.6.0'), false)
  assert.is(appliesTo(rule, only('0.2.0'), '0.6.0'), false)
  // A discarded machine's last version must not hide the rule.
  assert.is(appliesTo(rule, { oldest: '0.2.0', newest: '0.3.0' }, '0.6.0'), true)
})

test('no rule applies to a fleet of 0.5.0', () => {
  const applying = RULES.filter((rule) => appliesTo(rule, only('0.5.0'), packageFile.version))
  assert.equal(applying, [])
})

test('a list that is missing, or an object that a rule cannot read, leaves the rule unchecked', () => {
  const rule = findRule('local volumes')
  const forbidden = evaluate(rule, { volumes: [] }, new Map([['claims', 'forbidden']]), NOW)
  assert.equal(forbidden, { is: 'unchecked', rule, cause: 'cannot list persistentvolumeclaims: forbidden' })
  const withoutSpec = fleetFor(rule, { volumes: [{ metadata: { name: 'odd' } }] })
  assert.is(evaluate(rule, withoutSpec, NO_FAILURES, NOW)?.is, 'unchecked')
})

test.run()
