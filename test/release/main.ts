/**
 * `npm run test:release`: runs the suites that CI leaves out. A result stays valid while the content that its step depends
 * on is unchanged, so a run can be interrupted, split, and continued after a fix.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { resolve } from 'node:path'
import { Command, InvalidArgumentError, Option } from 'commander'
import { createFingerprinter, readFiles } from './fingerprint.ts'
import { flakyFailures, hasPassed, pendingSteps, type StepState } from './plan.ts'
import { openResultStore, type ResultStore } from './results.ts'
import { REPOSITORY, runSteps } from './run-steps.ts'
import { formatDurations, formatStatus } from './status.ts'
import { listSteps, matchesFilter, type Step, SUITES } from './steps.ts'

const ROOT = process.env.FLOTILLA_TEST_ROOT ?? REPOSITORY
const COMMAND_TIMEOUT_MS = 120_000
const EXAMPLES = `
Examples:
  npm run test:release                    run every step that has not passed on this content
  npm run test:release -- faults soak     only these suites (${SUITES.join(', ')})
  npm run test:release -- managed-etcd    only the steps whose path contains the word
  npm run test:release -- --status        list the steps that must run, and why`

interface Flags {
  readonly status?: true
  readonly durations?: true
  readonly results?: string
  readonly jobs: number
}

function parseJobs(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError('Use a positive integer.')
  return Number(text)
}

function resultsDirectory(flag: string | undefined): string {
  // npm runs scripts in the package's root, and keeps the caller's directory in INIT_CWD.
  if (flag) return resolve(process.env.INIT_CWD ?? '.', flag)
  const options = { cwd: ROOT, encoding: 'utf8', timeout: COMMAND_TIMEOUT_MS } as const
  const gitDirectory = execFileSync('git', ['rev-parse', '--git-common-dir'], options).trim()
  return resolve(ROOT, gitDirectory, 'release-tests')
}

function selectSteps(filters: readonly string[]): Step[] {
  const steps = listSteps(ROOT)
  const unmatched = filters.filter((filter) => !steps.some((step) => matchesFilter(step, filter)))
  if (unmatched.length > 0) throw new Error(`no suite or step matches ${unmatched.join(', ')}; see --status`)
  return steps.filter((step) => filters.length === 0 || filters.some((filter) => matchesFilter(step, filter)))
}

async function observe(steps: readonly Step[], store: ResultStore): Promise<StepState[]> {
  const fingerprint = createFingerprinter(await readFiles(ROOT))
  return steps.map((step) => ({ step, fingerprint: fingerprint(step), history: store.history(step) }))
}

/** Only a full run is refused, because a selection of steps may not need what is missing. */
function checkHost(isFullRun: boolean): void {
  const options = { cwd: ROOT, stdio: 'inherit', timeout: COMMAND_TIMEOUT_MS } as const
  const { status } = spawnSync('bash', ['.ci/install', '--release', '--check'], options)
  if (status === 0) return
  const problem = 'this host cannot run every step; run "bash .ci/install --release" as root'
  if (isFullRun) throw new Error(`${problem}, or name the steps to run`)
  console.error(`warning: ${problem}`)
}

function stopSignal(): AbortSignal {
  const stop = new AbortController()
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => stop.abort())
  return stop.signal
}

async function main(filters: readonly string[], flags: Flags): Promise<number> {
  const steps = selectSteps(filters)
  const directory = resultsDirectory(flags.results)
  const store = openResultStore(directory)
  let states = await observe(steps, store)
  if (flags.durations) {
    console.log(formatDurations(states))
    return 0
  }
  const pending = pendingSteps(states)
  if (!flags.status && pending.length > 0) {
    mkdirSync(directory, { recursive: true })
    checkHost(filters.length === 0)
    console.log(`results and logs: ${directory}`)
    await runSteps(pending, { root: ROOT, store, jobs: flags.jobs, signal: stopSignal() })
    console.log()
    states = await observe(steps, store)
  }
  console.log(formatStatus(states, store))
  const isReleasable = states.every((state) => hasPassed(state) && flakyFailures(state).length === 0)
  return isReleasable ? 0 : 1
}

const resultsOption = new Option(
  '--results <directory>',
  'where results and logs are kept, instead of .git/release-tests',
)
const program = new Command('npm run test:release --')
  .argument('[parts...]', 'suites, or parts of the paths of test files')
  .option('--status', 'only list the steps that have not passed on this content')
  .option('--durations', 'only list how long each step last took')
  .addOption(resultsOption.env('FLOTILLA_RELEASE_RESULTS'))
  .option('--jobs <count>', 'the most steps that run at a time', parseJobs, availableParallelism() + 1)
  .addHelpText('after', EXAMPLES)
  .parse()

try {
  process.exitCode = await main(program.args, program.opts<Flags>())
} catch (error) {
  program.error(`error: ${(error as Error).message}`)
}
