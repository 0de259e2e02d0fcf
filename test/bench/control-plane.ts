/**
 * Creates, rolls and deletes Deployments with Services on simulated nodes, with Flotilla's control plane and with that of
 * Kubernetes.
 *
 * FLOTILLA_BENCH_DEPLOYMENTS sets their number (default 100). FLOTILLA_BENCH_PLANES selects from
 * `embedded,etcd,kubernetes`. FLOTILLA_BENCH_RESULTS names a directory that keeps the result of each plane, so that the
 * planes can run separately: the report includes the stored results of the planes that are not selected.
 * FLOTILLA_BENCH_ROUNDS sets the number of runs (default 3).
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type Measurement, measure, nodeCount } from './control-plane/measure.ts'
import { REPLICAS } from './control-plane/phases.ts'
import { PLANES, type PlaneName, titleOf } from './control-plane/planes.ts'
import { atLeast, atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { median } from './harness/statistics.ts'
import { withoutKubeApiserver } from './peers/kube-apiserver.ts'

export const controlPlane: Benchmark = {
  name: 'control-plane',
  asks: `time, CPU and memory to create, roll and delete Deployments of ${REPLICAS} pods with Services`,
  async run({ quick }) {
    const count = Number(process.env.FLOTILLA_BENCH_DEPLOYMENTS ?? (quick ? 10 : 100))
    if (!Number.isInteger(count) || count < 1) throw new Error('FLOTILLA_BENCH_DEPLOYMENTS must be a positive integer')
    const notes = new Set<string>()
    const writes = new Map<PlaneName, string>()
    const figures = await rounds(quick ? 1 : 3, 0, async (collect, round) => {
      const gathered = await gather(count, round)
      const peer = gathered.results.get('kubernetes')
      for (const note of gathered.notes) notes.add(note)
      for (const [name, result] of gathered.results) {
        writes.set(name, result.writes)
        if (peer && result !== peer) compare(collect, name, result, peer)
        for (const { who, what, unit, runs } of result.figures) collect.add(who, what, unit, median(runs))
      }
    })
    return {
      figures,
      notes: [
        `${count} Deployments on ${nodeCount(count)} simulated nodes, which run in the benchmark's process and use JSON`,
        'CPU time and memory: of all parts, including etcd. Only Flotilla writes an audit log and elects a leader',
        ...[...writes].map(([name, text]) => `writes of ${titleOf(name)}, in the last round: ${text}`),
        ...notes,
        ...(writes.has('kubernetes') ? [] : withoutKubeApiserver()),
      ],
    }
  },
}

/** Measures the selected planes and loads the others. A plane that fails is reported, and the next one still runs. */
async function gather(count: number, round: number) {
  const selected = selectedPlanes()
  const directory = process.env.FLOTILLA_BENCH_RESULTS
  const results = new Map<PlaneName, Measurement>()
  const notes: string[] = []
  for (const name of PLANES) {
    const path = directory && join(directory, `${name}-${count}-${round + 1}.json`)
    if (selected.includes(name)) {
      try {
        const result = await measure(name, count)
        results.set(name, result)
        if (path) store(path, result)
      } catch (error) {
        console.error(`${titleOf(name)} failed:`, error)
        notes.push(`${titleOf(name)} FAILED: ${error instanceof Error ? error.message : error}`)
        process.exitCode = 1
      }
    } else if (path && existsSync(path)) {
      const result = JSON.parse(readFileSync(path, 'utf8')) as Measurement
      results.set(name, result)
      notes.push(`${titleOf(name)} was measured in an earlier run, at ${result.date}`)
    }
  }
  return { results, notes }
}

function store(path: string, result: Measurement): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, JSON.stringify(result, null, 2))
}

function selectedPlanes(): PlaneName[] {
  const available = PLANES.filter((name) => name !== 'kubernetes' || process.env.KUBE_APISERVER)
  return (process.env.FLOTILLA_BENCH_PLANES?.split(',') ?? available).map((text) => {
    const name = PLANES.find((each) => each === text)
    if (name === undefined) throw new Error(`FLOTILLA_BENCH_PLANES: "${text}" is not one of ${PLANES.join(', ')}`)
    return name
  })
}

const EMBEDDED_TARGETS = { speed: 3, cpu: 1 / 3, memory: 1 / 3 }
const ETCD_TARGETS = { speed: 2.2, cpu: 0.4, memory: 0.45 }

function compare(collect: Collector, name: PlaneName, ours: Measurement, peer: Measurement): void {
  const who = `${titleOf(name)} ÷ kubernetes`
  const targets = name === 'etcd' ? ETCD_TARGETS : EMBEDDED_TARGETS
  collect.add(who, 'speed', '×', peer.seconds / ours.seconds, atLeast(targets.speed))
  collect.add(who, 'CPU time', '×', ours.cpuSeconds / peer.cpuSeconds, atMost(targets.cpu))
  collect.add(who, 'peak memory', '×', ours.peakMB / peer.peakMB, atMost(targets.memory))
}
