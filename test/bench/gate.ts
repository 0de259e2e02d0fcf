/** The release gate's comparison with the last release. A loss fails it only if a second run shows the same one. */
import { closingLine } from '../runner/report.ts'
import { addInstalledProgramsToPath, RELEASE_COMMITS } from '../support/requirements.ts'
import { buildBaseline, compareWith, SHORT_SET } from './against.ts'
import { BENCHMARKS } from './benchmarks.ts'
import { stopAll } from './flotilla/running.ts'
import { findConfirmedLosses } from './harness/compare-builds.ts'
import type { Figure } from './harness/figure.ts'
import { loadAverage } from './harness/host.ts'
import { resultText } from './harness/report.ts'

const SETTINGS = { quick: false, report: () => {} }

async function main(): Promise<void> {
  const baseline = await buildBaseline(Object.keys(RELEASE_COMMITS).at(-1) ?? '')
  addInstalledProgramsToPath()
  const totals = { passed: 0, failed: 0, skipped: 0 }
  for (const benchmark of BENCHMARKS.filter(({ name }) => SHORT_SET.includes(name))) {
    const measure = async (): Promise<readonly Figure[]> => {
      const { name: question, asks } = benchmark
      const [loadBefore, startMs] = [loadAverage(), performance.now()]
      const output = await compareWith(baseline, benchmark).run(SETTINGS)
      console.log(resultText({ question, asks, loadBefore, seconds: (performance.now() - startMs) / 1000, ...output }))
      return output.figures
    }
    const losses = await findConfirmedLosses(measure)
    for (const { what, lossPercent } of losses) console.log(`FAIL ${benchmark.name}: ${what} is ${lossPercent}% worse`)
    totals[losses.length > 0 ? 'failed' : 'passed']++
  }
  console.log(closingLine(totals))
  process.exitCode = totals.failed > 0 ? 1 : 0
}

for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.once(name, () => void stopAll().then(() => process.exit(130)))
try {
  await main()
} finally {
  await stopAll()
}
