/**
 * `npm run check`: static checks that do not run the product. All checks run concurrently; each prints a summary line
 * and its problems.
 */

import { join, resolve } from 'node:path'
import type { Check, Outcome } from './checks/check.ts'
import { commandOutcome } from './checks/command.ts'
import { importEveryDependency } from './checks/dependencies.ts'
import { erasureRules } from './checks/erasures.ts'
import { guideLength } from './checks/guide-length.ts'
import { importRules } from './checks/imports.ts'
import { keyRules } from './checks/keys.ts'
import { namedFiles } from './checks/named-files.ts'
import { pageShape } from './checks/page-shape.ts'
import { proseWidth } from './checks/prose-width.ts'
import { linearRegexes } from './checks/regexes.ts'
import { repositorySources } from './checks/sources.ts'
import { textRules } from './checks/text-rules.ts'

const root = resolve(import.meta.dirname, '..')
const sources = repositorySources(root)
const bin = (name: string) => join(root, 'node_modules/.bin', name)

const generated = (script: string) => () =>
  commandOutcome([process.execPath, '--import', 'tsx/esm', script, '--check'], script)

/** Each of tsc's parallel checkers resolves the shared types again, and the other checks keep the cores busy. */
const types = (project: string) => () =>
  commandOutcome([bin('tsc'), '--noEmit', '--checkers', '1', '-p', project], 'tsc')

/** Native programs, whose results do not depend on Node.js. They take most of the time. */
const nativeChecks: readonly Check[] = [
  {
    name: 'lint and format',
    run: () => commandOutcome([bin('biome'), 'check', '--max-diagnostics=200', '.'], 'biome'),
  },
  { name: 'types', run: types('.') },
  { name: 'types of the page', run: types('bin/console/page') },
]

const nodeChecks: readonly Check[] = [
  { name: 'generated CRDs', run: generated('crds/gen.ts') },
  { name: 'generated reference', run: generated('bin/scripts/reference.ts') },
  { name: 'imports', run: async () => importRules(await sources) },
  { name: 'erasures', run: async () => erasureRules(await sources) },
  { name: 'keys', run: async () => keyRules(await sources) },
  { name: 'text', run: async () => textRules(await sources) },
  { name: 'regular expressions', run: async () => linearRegexes(await sources) },
  { name: 'docs', run: async () => namedFiles(await sources) },
  { name: 'prose width', run: async () => proseWidth(await sources) },
  { name: 'page shape', run: async () => pageShape(await sources) },
  { name: 'guide length', run: async () => guideLength(await sources) },
  { name: 'dependencies', run: () => importEveryDependency(root) },
]

const indented = (text: string) => text.replaceAll(/^(?=.)/gm, '    ')

/** Runs one check and prints its problems. A check that cannot run fails. */
async function passes({ name, run }: Check): Promise<boolean> {
  const begun = performance.now()
  const { problems, looked } = await run().catch(
    (error: unknown): Outcome => ({ problems: [String(error)], looked: 'it could not be made' }),
  )
  const seconds = ((performance.now() - begun) / 1000).toFixed(2)
  console.log(`  ${problems.length === 0 ? 'ok  ' : 'FAIL'} ${name}  ${looked}  ${seconds} s`)
  for (const problem of problems) console.log(indented(problem))
  return problems.length === 0
}

// CI's tests include `npm test` in a fresh clone of this tree, which would repeat the native checks.
const leavesNativeChecks = process.env.CI === 'true' && process.argv.includes('--before-tests')
const checks = leavesNativeChecks ? nodeChecks : [...nativeChecks, ...nodeChecks]

console.log('check')
if (leavesNativeChecks) console.log('  lint, format and types are checked by test/lab/fresh-clone.test.ts')
const results = await Promise.all(checks.map(passes))
process.exitCode = results.every(Boolean) ? 0 : 1
