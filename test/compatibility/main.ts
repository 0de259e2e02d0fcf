/**
 * Runs a release's own integration tests of commands against the current product:
 * `npm run test:compatibility -- [--release VERSION] [--list] [part of a path …]`.
 */
import { parseArgs } from 'node:util'
import { errorMessage } from '../../lib/util/errors.ts'
import { pathMatches } from '../runner/groups.ts'
import { closingLine, sumTotals, type Totals } from '../runner/report.ts'
import { extractCommit } from '../support/builds/commit-tree.ts'
import { addInstalledProgramsToPath, RELEASE_COMMITS } from '../support/requirements.ts'
import { compareFile } from './compare.ts'
import { DIFFERENCES, type Difference } from './differences.ts'
import { readTestSources } from './imports.ts'
import { runReleaseTests } from './release-runner.ts'
import { installCurrentProduct } from './release-tree.ts'
import { parseResults } from './results.ts'
import { selectCommandTests } from './selection.ts'

const OPTIONS = { release: { type: 'string' }, list: { type: 'boolean' } } as const

/** Defaults to the latest release. */
function findRelease(requested: string | undefined): [version: string, commit: string] {
  const releases = Object.entries(RELEASE_COMMITS)
  const release = releases.findLast(([version]) => requested === undefined || version === requested)
  if (release === undefined)
    throw new Error(`${requested} is not a release; use one of ${Object.keys(RELEASE_COMMITS).join(', ')}`)
  return release
}

function printComparison(paths: readonly string[], report: string, differences: readonly Difference[]): Totals {
  const results = parseResults(report)
  const totals: Totals[] = []
  for (const path of new Set(paths)) {
    const listed = differences.filter((difference) => difference.path === path)
    const comparison = compareFile(results.get(path), listed)
    for (const { test, reason } of comparison.confirmed) console.log(`  listed ${path}: "${test}": ${reason}`)
    for (const problem of comparison.problems) console.log(`  FAIL ${path}: ${problem}`)
    totals.push(comparison)
  }
  return sumTotals(totals)
}

function finish(totals: Totals): void {
  console.log(`\n${closingLine(totals)}`)
  if (totals.failed > 0) process.exitCode = 1
}

async function main(signal: AbortSignal): Promise<void> {
  const { values, positionals: filters } = parseArgs({ options: OPTIONS, allowPositionals: true })
  const [version, commit] = findRelease(values.release)
  const tree = await extractCommit(commit)
  const sources = readTestSources(tree)
  const paths = selectCommandTests(sources, filters)
  const unmatched = filters.filter((filter) => !paths.some((path) => pathMatches(path, filter)))
  if (paths.length === 0 || unmatched.length > 0)
    throw new Error(`no command test of ${version} matches ${unmatched.join(', ')}; --list shows the files`)
  if (values.list) return console.log(paths.join('\n'))

  addInstalledProgramsToPath()
  installCurrentProduct(tree, sources)
  const report = await runReleaseTests(tree, paths, signal)
  const differences = DIFFERENCES[version] ?? []
  // A whole run also fails for an entry whose file does not exist or is not selected.
  const listedPaths = filters.length === 0 ? differences.map(({ path }) => path) : []
  console.log(`\ncompared with the listed differences from ${version}:`)
  finish(printComparison([...paths, ...listedPaths], report, differences))
}

const stop = new AbortController()
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(name, () => stop.abort(new Error('the run was stopped')))
try {
  await main(stop.signal)
} catch (error) {
  console.log(errorMessage(error))
  finish({ passed: 0, failed: 1, skipped: 0 })
}
