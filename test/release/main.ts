/**
 * `npm run test:release` and `npm run test:nightly`: run the suites that CI leaves out. A result is valid for one build,
 * on which a run can be interrupted, split and resumed.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { resolve } from 'node:path'
import { Command, InvalidArgumentError, Option } from 'commander'
import { createFingerprinter, readFiles } from './fingerprint.ts'
import { flakyFailures, hasPassed, pendingSteps, type Shard, type StepState, selectShard } from './plan.ts'
import { openResultStore, type ResultStore } from './results.ts'
import { REPOSITORY, runSteps } from './run-steps.ts'
import { formatDuration, formatDurations, formatStatus } from './status.ts'
import { listSteps, matchesFilter, type Step, SUITES, type Tier } from './steps.ts'

const ROOT = process.env.FLOTILLA_TEST_ROOT ?? REPOSITORY
const COMMAND_TIMEOUT_MS = 120_000
const [TIER, ...ARGUMENTS] = process.argv.slice(2) as [Tier, ...string[]]
const SCRIPT = `npm run test:${TIER}`
const EXAMPLES = `
Suites: ${SUITES.join(', ')}

Examples:
  ${SCRIPT}                    run every step that has not passed on this build
  ${SCRIPT} -- faults soak     only these suites
  ${SCRIPT} -- managed-etcd    only the steps whose path contains the word
  ${SCRIPT} -- --shard 2/4     the second of four parts, for one of four hosts
  ${SCRIPT} -- --status        list the steps that must run, and why`

interface Flags {
  readonly status?: true
  readonly durations?: true
  readonly results?: string
  readonly jobs: number
  readonly shard?: Shard
  readonly except?: readonly string[]
}

function parseJobs(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError('Use a positive integer.')
  return Number(text)
}

function parseShard(text: string): Shard {
  const [number = 0, count = 0] = /^\d+\/\d+$/.test(text) ? text.split('/').map(Number) : []
  if (number < 1 || number > count) throw new InvalidArgumentError('Use I/N with I from 1 to N, such as 2/4.')
  return { number, count }
}

function resultsDirectory(flag: string | undefined): string {
  // npm runs scripts in the package's root, and keeps the caller's directory in INIT_CWD.
  if (flag) return resolve(process.env.INIT_CWD ?? '.', flag)
  const options = { cwd: ROOT, encoding: 'utf8', timeout: COMMAND_TIMEOUT_MS } as const
  const gitDirectory = execFileSync('git', ['rev-parse', '--git-common-dir'], options).trim()
  return resolve(ROOT, gitDirectory, 'release-tests')
}

function checkFilter(filter: string, steps: readonly Step[]): void {
  const tiers = steps.filter((step) => matchesFilter(step, filter)).map(({ tier }) => tier)
  if (tiers.length === 0) throw new Error(`no suite or step matches ${filter}; see --status`)
  if (!tiers.includes(TIER)) throw new Error(`${filter} is not part of this run; use "npm run test:${tiers[0]}"`)
}

function selectSteps(filters: readonly string[], { shard, except = [] }: Flags): Step[] {
  const steps = listSteps(ROOT)
  for (const filter of [...filters, ...except]) checkFilter(filter, steps)
  const selected = steps
    .filter((step) => step.tier === TIER)
    .filter((step) => filters.length === 0 || filters.some((filter) => matchesFilter(step, filter)))
    .filter((step) => !except.some((filter) => matchesFilter(step, filter)))
  if (selected.length === 0) throw new Error('no step is selected; see --help')
  if (shard === undefined) return selected
  if (shard.count > selected.length) throw new Error(`there are more shards than steps; use at most ${selected.length}`)
  return selectShard(selected, shard)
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
  const steps = selectSteps(filters, flags)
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
    const startMs = performance.now()
    await runSteps(pending, { root: ROOT, store, jobs: flags.jobs, signal: stopSignal() })
    console.log(`this run took ${formatDuration(performance.now() - startMs)}\n`)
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
const program = new Command(`${SCRIPT} --`)
  .argument('[parts...]', 'suites, or parts of the paths of test files')
  .option('--status', 'only list the steps that have not passed on this build')
  .option('--durations', 'only list how long each step last took')
  .option('--shard <I/N>', 'divide the steps into N parts, and select part I', parseShard)
  .option('--except <parts...>', 'leave out these suites or steps')
  .addOption(resultsOption.env('FLOTILLA_RELEASE_RESULTS'))
  .option('--jobs <count>', 'the most steps that run at a time', parseJobs, availableParallelism() * 2)
  .addHelpText('after', EXAMPLES)
  .parse(ARGUMENTS, { from: 'user' })

try {
  process.exitCode = await main(program.args, program.opts<Flags>())
} catch (error) {
  program.error(`error: ${(error as Error).message}`)
}
