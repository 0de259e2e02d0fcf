/** Measures the time from process start to the ready line, compared with bare Node.js startup. */
import { runProcess } from '../support/processes/process.ts'
import { tempDir } from '../support/temp-dir.ts'
import { bundle } from './flotilla/bundle.ts'
import { startBenchFleet } from './flotilla/running.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'

const READY_MS = atMost(1_000)

export const start: Benchmark = {
  name: 'start',
  asks: 'time from process start until the API server is ready',
  async run({ quick }) {
    return {
      figures: await rounds(quick ? 1 : 7, 1, round),
      notes: ['with a new data directory, the server also creates its CA'],
    }
  },
}

async function round(collect: Collector): Promise<void> {
  const dataDir = tempDir()
  for (const what of ['start to ready, new data directory', 'start to ready, existing data directory']) {
    await using flotilla = await startBenchFleet(['server'], dataDir)
    collect.add('flotilla server', what, 'ms', flotilla.readyMs, READY_MS)
  }
  await using whole = await startBenchFleet(['up', '--machines', '0'])
  collect.add('flotilla up --machines 0', 'start to ready, new data directory', 'ms', whole.readyMs, READY_MS)
  for (const [name, argv] of [
    ['flotilla --help', [bundle(), '--help']],
    ['node --eval 0', ['--eval', '0']],
  ] as const) {
    const startMs = performance.now()
    await runProcess([process.execPath, ...argv])
    collect.add(name, 'start to end', 'ms', performance.now() - startMs)
  }
}
