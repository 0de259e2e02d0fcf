/** Runs the benchmarks of docs/reference/performance.md. A missed target or a loss is printed but is not an error. */
import { Argument, Command, Option } from 'commander'
import { addInstalledProgramsToPath } from '../support/requirements.ts'
import { buildBaseline, compareWith, SHORT_SET } from './against.ts'
import { BENCHMARKS } from './benchmarks.ts'
import { stopAll } from './flotilla/running.ts'
import { MAX_LOSS_PERCENT } from './harness/compare-builds.ts'
import type { Benchmark, Settings } from './harness/figure.ts'
import { describeBenchHost, loadAverage } from './harness/host.ts'
import { formatHostLine, formatLosses, type Result, resultJson, resultText } from './harness/report.ts'

interface Options {
  readonly output?: 'json'
  readonly against?: string
}

const EXAMPLES = `
Examples:
  npm run bench -- creates gets
  npm run bench -- --against 0.4.0            runs ${SHORT_SET.join(', ')}
  npm run bench -- --against HEAD~3 backup
  FLOTILLA_BENCH_QUICK=1 npm run bench        a smoke test`

const program = new Command('npm run bench --')
  .addArgument(new Argument('[name...]', 'the benchmarks to run').choices(BENCHMARKS.map(({ name }) => name)))
  .option('--against <commit>', `compare with a commit or release, and mark losses of more than ${MAX_LOSS_PERCENT}%`)
  .addOption(new Option('-o, --output <format>', 'print machine-readable results').choices(['json']))
  .addHelpText('after', EXAMPLES)
  .action(main)

async function selectBenchmarks(names: readonly string[], against: string | undefined): Promise<Benchmark[]> {
  if (against === undefined) return BENCHMARKS.filter(({ name }) => names.length === 0 || names.includes(name))
  const baseline = await buildBaseline(against).catch((error: Error) => program.error(`error: ${error.message}`))
  const wanted = names.length > 0 ? names : SHORT_SET
  return BENCHMARKS.filter(({ name }) => wanted.includes(name)).map((benchmark) => compareWith(baseline, benchmark))
}

async function runBenchmark(question: Benchmark, settings: Settings): Promise<Result> {
  const { name, asks } = question
  const loadBefore = loadAverage()
  const skipped = question.lacking?.()
  if (skipped !== undefined) return { question: name, asks, seconds: 0, loadBefore, skipped, figures: [] }
  const startMs = performance.now()
  const response = await question.run(settings)
  return { question: name, asks, seconds: (performance.now() - startMs) / 1000, loadBefore, ...response }
}

async function main(names: readonly string[], { output, against }: Options): Promise<void> {
  const json = output === 'json'
  const benchmarks = await selectBenchmarks(names, against)
  addInstalledProgramsToPath()
  const quick = process.env.FLOTILLA_BENCH_QUICK === '1'
  const settings: Settings = { quick, report: (text) => void (process.stderr.isTTY && console.error(`… ${text}`)) }
  const host = describeBenchHost()
  if (!json) console.log(formatHostLine(host) + (quick ? '\nquick mode: these numbers are only a smoke test' : ''))
  const results: Result[] = []
  for (const question of benchmarks) {
    const result = await runBenchmark(question, settings)
    results.push(result)
    if (!json) console.log(resultText(result))
  }
  if (json) console.log(resultJson(host, results))
  else if (against !== undefined) console.log(formatLosses(results))
}

for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.once(name, () => void stopAll().then(() => process.exit(130)))
await program.parseAsync().catch(async (error: unknown) => {
  console.error(error)
  await stopAll()
  process.exit(1)
})
