/**
 * `npm run bench [-- name … [-o json]]` runs the benchmarks of docs/reference/performance.md and prints the results. A missed
 * target is printed but is not an error.
 *
 * FLOTILLA_BENCH_QUICK=1 runs a short smoke test.
 */

import { addInstalledProgramsToPath } from '../support/requirements.ts'
import { BENCHMARKS } from './benchmarks.ts'
import { stopAll } from './flotilla/running.ts'
import type { Benchmark, Settings } from './harness/figure.ts'
import { describeBenchHost, loadAverage } from './harness/host.ts'
import { formatHostLine, type Result, resultJson, resultText } from './harness/report.ts'

interface Arguments {
  readonly names: readonly string[]
  readonly json: boolean
}

function parseArguments(argv: readonly string[]): Arguments {
  const at = argv.indexOf('-o')
  if (at >= 0 && argv[at + 1] !== 'json') throw new Error('-o takes json')
  const names = at < 0 ? argv : argv.toSpliced(at, 2)
  const known = BENCHMARKS.map(({ name }) => name)
  const stranger = names.find((name) => !known.includes(name))
  if (stranger !== undefined) throw new Error(`unknown benchmark "${stranger}"; choose from: ${known.join(', ')}`)
  return { names, json: at >= 0 }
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

async function main(argv: readonly string[]): Promise<void> {
  const { names, json } = parseArguments(argv)
  addInstalledProgramsToPath()
  const quick = process.env.FLOTILLA_BENCH_QUICK === '1'
  const settings: Settings = { quick, report: (text) => void (process.stderr.isTTY && console.error(`… ${text}`)) }
  const host = describeBenchHost()
  if (!json) console.log(formatHostLine(host) + (quick ? '\nquick mode: these numbers are only a smoke test' : ''))
  const results: Result[] = []
  for (const question of BENCHMARKS.filter(({ name }) => names.length === 0 || names.includes(name))) {
    const result = await runBenchmark(question, settings)
    results.push(result)
    if (!json) console.log(resultText(result))
  }
  if (json) console.log(resultJson(host, results))
}

for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.once(name, () => void stopAll().then(() => process.exit(130)))
await main(process.argv.slice(2)).catch(async (error: unknown) => {
  console.error(error)
  await stopAll()
  process.exit(1)
})
