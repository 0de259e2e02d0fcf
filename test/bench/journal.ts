/** Measures reading a long journal through the API server, compared with journalctl through `exec`. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runProcess } from '../support/processes/process.ts'
import { requirement } from '../support/requirements.ts'
import { until } from '../support/until.ts'
import { bundle } from './flotilla/bundle.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { atLeast, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'

const LINES = 100_000
const NAME = 'flood.service'
const UNIT = `apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: ${NAME}}
spec:
  content: |
    [Service]
    Type=oneshot
    RemainAfterExit=yes
    LogRateLimitBurst=0
    ExecStart=/usr/bin/seq -f "line %%.0f" 1 ${LINES}
`
const KEEP_ALL = 'printf "[Journal]\\nSystemMaxUse=400M\\n" >/etc/systemd/journald.conf.d/20-bench.conf'
const TIMEOUT_MS = 60_000

export const journal: Benchmark = {
  name: 'journal',
  asks: `throughput of reading ${LINES} journal lines through the API server`,
  lacking: () => requirement('lab'),
  async run({ quick }) {
    await using fleet = await startBenchFleet(['up', '--machines', '1'])
    await command(fleet, 'exec', 'm1', '--', 'sh', '-c', `${KEEP_ALL}; systemctl restart systemd-journald`)
    const file = join(fleet.dataDir, 'flood.yaml')
    await writeFile(file, UNIT)
    await command(fleet, 'apply', '-f', file)
    const isWhole = async () => (await command(fleet, 'journal', NAME, '-n', '5')).includes(`line ${LINES}`)
    await until(isWhole, { what: 'the last line in the journal', timeoutMs: TIMEOUT_MS })
    return { figures: await rounds(quick ? 1 : 3, 1, (collect) => round(collect, fleet)) }
  },
}

async function round(collect: Collector, fleet: BenchFleet): Promise<void> {
  const whole = ['journal', NAME, '-o', 'cat']
  collect.add('flotilla journal', 'lines of one unit', '/s', await rate(fleet, whole), atLeast(10_000))
  const plain = ['exec', 'm1', '--', 'journalctl', `--unit=${NAME}`, '--output=json', '--quiet']
  collect.add('flotilla exec -- journalctl -o json', 'the same lines', '/s', await rate(fleet, plain))
}

async function rate(fleet: BenchFleet, argv: readonly string[]): Promise<number> {
  const startMs = performance.now()
  await command(fleet, ...argv)
  return LINES / ((performance.now() - startMs) / 1_000)
}

async function command({ dataDir }: BenchFleet, ...argv: readonly string[]): Promise<string> {
  const env = { ...process.env, KUBECONFIG: join(dataDir, 'kubeconfig') }
  const { code, stdout, stderr } = await runProcess([process.execPath, bundle(), ...argv], {
    env,
    timeoutMs: TIMEOUT_MS,
  })
  if (code !== 0) throw new Error(`flotilla ${argv.join(' ')}: ${stderr}`)
  return stdout
}
