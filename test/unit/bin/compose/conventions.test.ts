/** The Compose code reports failure in one way, and prints in one place. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'uvu'
import * as assert from 'uvu/assert'

const DIRECTORY = join(import.meta.dirname, '../../../../bin/compose')
const EXECUTOR = join(import.meta.dirname, '../../../../lib/domain/operations/compose')

function findFiles(pattern: RegExp, directory = DIRECTORY): string[] {
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'))
  return files.filter((file) => pattern.test(readFileSync(join(directory, file), 'utf8')))
}

test('only report.ts prints', () => {
  const prints =
    /\bout\.(note|warn|line|write|json|errorBytes)\b|\b(console\.\w+|std(out|err)\.write|print(Outcome|Objects|Failure))\(/
  assert.equal(findFiles(prints), ['report.ts'])
})

test('every failure is a ProjectError, except for the usage errors that Commander prints', () => {
  assert.equal(findFiles(/throw new (?!ProjectError\b|InvalidArgumentError\b)|setExitCode|process\.exit/), [])
  const errorClass = /class \w+ extends \w*(Error|Failure)\b/
  assert.equal([findFiles(errorClass), findFiles(errorClass, EXECUTOR)], [[], ['error.ts']])
})

test.run()
