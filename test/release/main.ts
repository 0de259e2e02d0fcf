/**
 * `npm run test:release`: runs every suite that CI leaves out, one step at a time. Results and logs are kept by commit in
 * git's directory, so that a run can be interrupted, continued and split.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Command } from 'commander'
import { closingLine } from '../runner/report.ts'
import { judgeStep, listSteps, type Step, type StepResult, SUITES } from './steps.ts'

const REPOSITORY = resolve(import.meta.dirname, '../..')
const ROOT = process.env.FLOTILLA_TEST_ROOT ?? REPOSITORY
const EXAMPLES = `
Examples:
  npm run test:release                    run every step that has not passed on this commit
  npm run test:release -- faults soak     only these suites (${SUITES.join(', ')})
  npm run test:release -- managed-etcd    only the steps whose path contains the word
  npm run test:release -- --status        print the results without running anything`

const git = (...args: readonly string[]): string => execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim()
const currentCommit = (): string | undefined => (git('status', '--porcelain') ? undefined : git('rev-parse', 'HEAD'))

/** One file per step, so that parts can run side by side. */
function openResults(commit: string) {
  const directory = resolve(ROOT, git('rev-parse', '--git-common-dir'), 'release-tests', commit)
  mkdirSync(directory, { recursive: true })
  const pathOf = ({ name }: Step, extension: string) => join(directory, `${name.replaceAll('/', '_')}.${extension}`)
  return {
    logOf: (step: Step): string => pathOf(step, 'log'),
    read: (step: Step): StepResult | undefined =>
      existsSync(pathOf(step, 'json')) ? JSON.parse(readFileSync(pathOf(step, 'json'), 'utf8')) : undefined,
    write(step: Step, result: StepResult): void {
      writeFileSync(pathOf(step, 'tmp'), JSON.stringify(result))
      renameSync(pathOf(step, 'tmp'), pathOf(step, 'json'))
    },
  }
}
type Results = ReturnType<typeof openResults>

/** Each suite enforces its own deadlines, and cleans up when it is interrupted. */
async function runStep({ command }: Step, log: string, signal: AbortSignal): Promise<StepResult> {
  const output = openSync(log, 'w')
  // In its own process group, so that Ctrl-C reaches it only once.
  const child = spawn(process.execPath, ['--import', 'tsx/esm', ...command], {
    cwd: REPOSITORY,
    detached: true,
    stdio: ['ignore', output, output],
  })
  closeSync(output)
  const interrupt = () => child.kill('SIGINT')
  signal.addEventListener('abort', interrupt)
  const [code] = await once(child, 'exit')
  signal.removeEventListener('abort', interrupt)
  return judgeStep(code, readFileSync(log, 'utf8'))
}

async function runSteps(steps: readonly Step[], commit: string, results: Results): Promise<void> {
  const stop = new AbortController()
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => stop.abort())
  for (const [index, step] of steps.entries()) {
    console.log(`[${index + 1}/${steps.length}] ${step.name}`)
    const result = await runStep(step, results.logOf(step), stop.signal)
    if (stop.signal.aborted) return
    if (currentCommit() !== commit) throw new Error(`the working tree changed during ${step.name}; run it again`)
    results.write(step, result)
    console.log(`  ${result.hasPassed ? 'ok  ' : 'FAIL'} ${closingLine(result)}`)
  }
}

function printSummary(steps: readonly Step[], commit: string, results: Results): void {
  console.log(`\ncommit ${commit}`)
  for (const suite of SUITES) {
    const own = steps.filter((step) => step.suite === suite)
    const finished = own.flatMap((step) => results.read(step) ?? [])
    const sum = (count: 'passed' | 'failed' | 'skipped') => finished.reduce((total, one) => total + one[count], 0)
    const tests = closingLine({ passed: sum('passed'), failed: sum('failed'), skipped: sum('skipped') })
    const passed = finished.filter(({ hasPassed }) => hasPassed).length
    if (own.length > 0) console.log(`${suite}: ${passed} of ${own.length} steps passed; tests: ${tests}`)
    for (const step of own.filter((each) => results.read(each)?.hasPassed === false))
      console.log(`  FAIL ${step.name}: see ${results.logOf(step)}`)
  }
}

async function main(): Promise<number> {
  const program = new Command('npm run test:release --')
    .argument('[parts...]', 'suites, or parts of the paths of test files')
    .option('--status', 'only print the results of this commit')
    .addHelpText('after', EXAMPLES)
    .parse()
  const [parts, commit] = [program.args, currentCommit()]
  if (commit === undefined) return program.error('results are kept by commit: commit your changes first')
  const isChosen = ({ suite, name }: Step, part: string) =>
    SUITES.some((each) => each === part) ? suite === part : name.includes(part)
  const steps = listSteps(ROOT).filter((step) => parts.length === 0 || parts.some((part) => isChosen(step, part)))
  if (steps.length === 0) return program.error(`no suite or test file matches ${parts.join(' ')}`)
  const results = openResults(commit)
  const remaining = () => steps.filter((step) => !results.read(step)?.hasPassed)
  if (!program.opts().status) await runSteps(remaining(), commit, results)
  printSummary(steps, commit, results)
  return remaining().length === 0 ? 0 : 1
}

process.exitCode = await main()
