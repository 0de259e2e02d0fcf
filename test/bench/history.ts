/** Measures what object history adds to a create. */
import { openPki } from '../../api-server/pki/files.ts'
import { readCpuSeconds } from './flotilla/proc.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { rounds } from './harness/rounds.ts'
import { burst, type Contender } from './load/compare.ts'
import { createConfigMap } from './load/config-maps.ts'
import { runLoad } from './load/run.ts'

const OBJECT_BYTES = 1024
const WARM_UP = 5_000
const COUNTED = 4_000
const ROUNDS = 7

export const history: Benchmark = {
  name: 'history',
  asks: `cost of history in a durable create of a ${OBJECT_BYTES}-byte object`,
  async run({ quick }) {
    const scale = quick ? 0.05 : 1
    await using one = await startBenchFleet(['server'])
    await using other = await startBenchFleet(['server'])
    // Both users are administrators and cause no Events, but a controller's creates are not recorded.
    const recorded = await writerOn(one, 'with history', 'system:serviceaccount:default:bench')
    const unrecorded = await writerOn(other, 'without history', 'system:kube-bench')
    for (const writer of [recorded, unrecorded]) await burst(writer, WARM_UP * scale)
    const figures = await rounds(quick ? 1 : ROUNDS, 0, async (collect, round) => {
      const costs = new Map<Writer, Cost>()
      for (const writer of round % 2 === 0 ? [recorded, unrecorded] : [unrecorded, recorded])
        costs.set(writer, await measure(writer, COUNTED * scale, (round + 1) * 1_000_000))
      for (const [what, field] of MEASURES) {
        const costOf = (writer: Writer) => costs.get(writer)?.[field] ?? Number.NaN
        for (const writer of [recorded, unrecorded]) collect.add(writer.who, what, 'µs', costOf(writer))
        collect.add('with ÷ without', what, '×', costOf(recorded) / costOf(unrecorded), atMost(1.1))
      }
    })
    const notes = [
      'ConfigMaps over 32 connections, on two servers of the same build that take turns',
      'to compare with a build that has no history, run this again with FLOTILLA_BENCH_DIST and compare "with history"',
    ]
    return { figures, notes }
  },
}

interface Writer extends Contender {
  readonly pid: number
}

interface Cost {
  readonly cpuUs: number
  readonly elapsedUs: number
}

const MEASURES = [
  ['CPU time per create', 'cpuUs'],
  ['elapsed time per create', 'elapsedUs'],
] as const

async function writerOn({ api, dataDir, pid }: BenchFleet, who: string, commonName: string): Promise<Writer> {
  const pki = await openPki(dataDir)
  const { certificate, key } = await pki.issueClient({ commonName, organizations: ['system:masters'] })
  const target = { ...api, tls: { ca: pki.caCertificate, cert: certificate, key } }
  return { who, pid, target, request: createConfigMap(target, OBJECT_BYTES) }
}

async function measure(writer: Writer, count: number, firstNumber: number): Promise<Cost> {
  const cpuSeconds = await readCpuSeconds(writer.pid)
  const { who, target, request } = writer
  const { seconds, refused } = await runLoad({
    do: 'burst',
    target,
    request,
    connections: 32,
    firstNumber,
    requests: count,
  })
  if (Object.keys(refused).length > 0) throw new Error(`creates ${who} were refused: ${JSON.stringify(refused)}`)
  const elapsedUs = (seconds * 1e6) / count
  return { elapsedUs, cpuUs: (((await readCpuSeconds(writer.pid)) - cpuSeconds) * 1e6) / count }
}
