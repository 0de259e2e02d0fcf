import { suite } from 'uvu'
import * as assert from 'uvu/assert'
// biome-ignore lint/correctness/useImportExtensions: the rule expects the extension of the declaration file
import { findSupportProblem } from '../../../../lib/os/node-support.mjs'

const test = suite('the release schedule of Node.js')

const NOT_LTS = 'is not an LTS release'
const endedOn = (day: string): string => `reached its end of life on ${day} and gets no security fixes`

const CASES: readonly (readonly [version: string, day: string, problem: string | undefined])[] = [
  ['24.11.0', '2028-04-30', undefined],
  ['24.11.0', '2028-05-01', endedOn('2028-04-30')],
  ['25.1.0', '2026-01-01', NOT_LTS],
  ['26.0.0', '2026-09-30', NOT_LTS],
  ['26.10.0', '2026-11-01', undefined],
  ['27.0.0', '2027-09-30', NOT_LTS],
  ['27.9.0', '2027-11-01', undefined],
  ['27.9.0', '2030-05-01', endedOn('2030-04-30')],
  ['28.0.0', '2028-05-01', NOT_LTS],
  ['28.9.0', '2031-04-30', undefined],
]

for (const [version, day, problem] of CASES)
  test(`${version} on ${day}`, () => assert.is(findSupportProblem(version, new Date(day)), problem))

test.run()
