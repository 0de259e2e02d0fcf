/** `test/tools/extract-commands.ts` generates the fixtures from the source of each release. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { CommanderError } from 'commander'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createProgram } from '../../../bin/program.ts'
import { createLineParser } from '../../support/commands/parse.ts'

const test = suite('the command lines of earlier releases')
const FIXTURES = join(import.meta.dirname, '../../fixtures/commands')
const RELEASES = ['0.3.0', '0.4.0', '0.5.0']

for (const release of RELEASES)
  test(`every command, alias, argument count, flag and choice of ${release} is accepted and sets the same options`, () => {
    const lines: Record<string, string[]> = JSON.parse(readFileSync(join(FIXTURES, `${release}.json`), 'utf8'))
    const parse = createLineParser(createProgram())
    const differences = Object.entries(lines).flatMap(([line, expected]) => {
      try {
        const actual = Object.keys(parse(line)).toSorted()
        return isDeepStrictEqual(actual, expected) ? [] : `${line}: sets ${JSON.stringify(actual)}`
      } catch (error) {
        return `${line}: ${(error as Error).message}`
      }
    })
    assert.equal(differences, [])
  })

test('--version and -V, which run no command, are accepted', () => {
  const parse = createLineParser(createProgram())
  const isVersionExit = ({ code }: CommanderError) => code === 'commander.version'
  for (const flag of ['--version', '-V']) assert.throws(() => parse(flag), isVersionExit)
})

test.run()
