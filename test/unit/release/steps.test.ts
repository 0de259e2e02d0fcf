import { dirname, resolve } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { COVERED_ELSEWHERE, GATE_PATHS } from '../../release/gate.ts'
import { selectShard } from '../../release/plan.ts'
import { FILE_FOOTPRINTS, listSteps, programSteps, type Step, TIERS } from '../../release/steps.ts'

const ROOT = resolve(import.meta.dirname, '../../..')

const namesOf = (steps: readonly Step[]) => steps.map(({ name }) => name).sort()

const test = suite('the steps of the gate and of the nightly run')

test('the files and programs in the tables exist', () => {
  const existing = namesOf(listSteps(ROOT))
  const listed = [...GATE_PATHS, ...Object.keys(FILE_FOOTPRINTS), ...namesOf(TIERS.flatMap(programSteps))]
  assert.equal(
    listed.filter((name) => !existing.includes(name)),
    [],
  )
})

test('the gate covers each directory of the fault tests', () => {
  const faultFiles = namesOf(listSteps(ROOT).filter((step) => step.suite === 'faults'))
  const covered = new Set(GATE_PATHS.map(dirname))
  const uncovered = [...new Set(faultFiles.map(dirname))].filter((directory) => !covered.has(directory))
  assert.equal(uncovered, Object.keys(COVERED_ELSEWHERE))
  const gate = namesOf(listSteps(ROOT).filter((step) => step.tier === 'release'))
  for (const name of Object.values(COVERED_ELSEWHERE)) assert.ok(gate.includes(name), name)
})

for (const count of [1, 2, 7])
  test(`${count} shards have each step once, and similar durations`, () => {
    const steps = listSteps(ROOT)
    const shards = Array.from({ length: count }, (_, index) => selectShard(steps, { number: index + 1, count }))
    assert.equal(namesOf(shards.flat()), namesOf(steps))
    const loadsMs = shards.map((shard) => shard.reduce((sum, step) => sum + step.estimateMs, 0))
    assert.ok(Math.max(...loadsMs) < 1.1 * Math.min(...loadsMs), String(loadsMs))
  })

test.run()
