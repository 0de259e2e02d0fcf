/**
 * The test runner: `tsx test/run.ts unit|integration|lab|faults|vm|all|extended [part of a path …]`.
 *
 * `all` is `npm test`. Outside CI, it runs only the integration files that runner/smoke.ts lists.
 *
 * uvu alone accepts a file that forgot `.run()` and hangs on an open handle. Here every file has its own deadline, and
 * is judged by its summary, its exit and what it left behind.
 */
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { findTestFiles, GROUPS, type Group, type GroupName, pathMatches, type TestFile } from './runner/groups.ts'
import { closingLine, createReport, sumTotals } from './runner/report.ts'
import { type GroupResult, runGroup } from './runner/run-group.ts'
import { SMOKE_PATHS } from './runner/smoke.ts'
import { recordTimes } from './runner/times.ts'
import { WORKER_MAIN } from './runner/worker.ts'
import { bundle } from './support/builds/bundle.ts'
import { ALLOWED_TO_LACK_IN_CI, addInstalledProgramsToPath, requirement } from './support/requirements.ts'

const root = process.env.FLOTILLA_TEST_ROOT ?? resolve(import.meta.dirname, '..')
const ci = process.env.CI === 'true'

/** Lab tests create real machines on this host. They always run in CI, and elsewhere only on request. */
function groupsOfAll(): GroupName[] {
  const lab = ci || (process.env.FLOTILLA_TEST_LAB === '1' && requirement('lab') === undefined)
  return lab ? ['unit', 'integration', 'lab'] : ['unit', 'integration']
}

function groupsNamed(name: string): Group[] {
  if (name === 'all') return groupsOfAll().map((each) => GROUPS[each])
  if (name === 'extended') return [GROUPS.integration, GROUPS.lab]
  const known = Object.values(GROUPS).find((group) => group.name === name)
  if (known) return [known]
  throw new Error(`usage: test/run.ts ${Object.keys(GROUPS).join('|')}|all|extended [part of a path …]`)
}

/** Ctrl-C kills the running files and their children. A second Ctrl-C terminates the runner immediately. */
function stopSignal(): AbortSignal {
  const stop = new AbortController()
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(name, () => stop.abort())
  return stop.signal
}

interface Chosen {
  readonly group: Group
  readonly files: readonly TestFile[]
}

function chosenFrom(group: Group, command: string, filters: readonly string[]): Chosen[] {
  const onlySmoke = command === 'all' && group === GROUPS.integration && !ci
  const files = findTestFiles(root, group, filters).filter(({ path, isExtended }) => {
    if (command === 'extended') return isExtended
    return filters.length > 0 || (!isExtended && (!onlySmoke || SMOKE_PATHS.includes(path)))
  })
  return files.length === 0 ? [] : [{ group, files }]
}

/** Counts the files of these groups that are not run, by the command that runs them. */
function omissionsOf(groups: readonly Group[], chosen: readonly Chosen[]): string[] {
  const run = new Set(chosen.flatMap(({ files }) => files.map(({ path }) => path)))
  const scripts = groups.flatMap((group) =>
    findTestFiles(root, group)
      .filter(({ path }) => !run.has(path))
      .map(({ isExtended }) => (isExtended ? 'test:extended' : `test:${group.name}`)),
  )
  return [...new Set(scripts)]
    .sort()
    .map((script) => `${scripts.filter((each) => each === script).length} files: npm run ${script}`)
}

/**
 * Merges all groups but the unit tests into one queue, so that short files use the CPUs while long ones wait and no
 * long file runs alone at the end.
 */
function queuesOf(chosen: readonly Chosen[]): Chosen[] {
  const [first, ...more] = chosen.filter(({ group }) => group !== GROUPS.unit)
  const others = chosen.filter(({ group }) => group === GROUPS.unit)
  if (first === undefined) return others
  const queue = more.reduce(
    (all, { group, files }) => ({
      group: { ...all.group, name: `${all.group.name} and ${group.name}` },
      files: [...all.files, ...files],
    }),
    first,
  )
  return [...others, queue]
}

async function main([name = '', ...filters]: readonly string[]): Promise<number> {
  const signal = stopSignal()
  addInstalledProgramsToPath()
  // Node.js 20 parses this file at every start, and only the extended and fault tests download with Node.js.
  if (name === 'all') delete process.env.NODE_EXTRA_CA_CERTS
  // A top-level bash reads ~/.bashrc if its input is a socket, as Node.js's pipes are. Each `exec` lowers the level.
  process.env.SHLVL = '2'
  // Trades memory for CPU time in esbuild, etcd, Docker and the other Go programs.
  process.env.GOGC ??= '400'
  const groups = groupsNamed(name)
  const chosen = queuesOf(groups.flatMap((group) => chosenFrom(group, name, filters)))
  const paths = chosen.flatMap(({ files }) => files.map(({ path }) => path))
  const unmatched = filters.filter((filter) => !paths.some((path) => pathMatches(path, filter)))
  if (paths.length === 0 || unmatched.length > 0) {
    console.log(`no test file matches ${unmatched.join(', ')}\n${closingLine({ passed: 0, failed: 1, skipped: 0 })}`)
    return 1
  }
  const report = createReport(console.log, process.stdout.isTTY === true && process.env.NO_COLOR === undefined)
  const rules = { ci, allowedToLack: ALLOWED_TO_LACK_IN_CI }
  const options = { ...rules, root, signal, onVerdict: report.file }
  const results: GroupResult[] = []
  for (const { group, files } of chosen) {
    report.begin(group, files.length)
    // Unit tests split the product into one chunk per module, and a shared bundle would make the others load them all.
    using bundled = await bundle(root, [WORKER_MAIN, ...files.map(({ path }) => path)])
    // `buildTestProgram` shares its builds there, so they are removed with the bundle.
    process.env.FLOTILLA_TEST_PROGRAMS = bundled.directory
    // Node.js 22 and newer then compile each module once, for all the workers, daemons and commands that load it.
    process.env.NODE_COMPILE_CACHE = join(bundled.directory, 'compile-cache')
    const result = await runGroup(group, files, { ...options, bundled })
    report.end(result)
    results.push(result)
  }
  const verdicts = results.flatMap((result) => result.verdicts)
  if (filters.length === 0) report.slowest(verdicts, recordTimes(root, name, verdicts))
  const offered = name === 'all' ? [GROUPS.integration, GROUPS.lab] : groups
  report.close(results, filters.length > 0 || name === 'extended' ? [] : omissionsOf(offered, chosen))
  return sumTotals(verdicts).failed === 0 ? 0 : 1
}

if (!existsSync(root)) throw new Error(`no such directory: ${root}`)
process.exitCode = await main(process.argv.slice(2))
