/** Starts real containers on one machine with Flotilla, Kubernetes and Nomad, each freshly started on an isolated host. */
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { requirement } from '../support/requirements.ts'
import { measureOnHost, prepareHosts } from './containers/host.ts'
import type { Measurement, Size, SystemName } from './containers/measure.ts'
import { CNI_PLUGINS } from './containers/system.ts'
import { bundle } from './flotilla/bundle.ts'
import { atMost, type Benchmark, type Unit } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'

const WHOLE: Size = { singles: 10, many: 30, more: 45, composed: 10, rolled: 10, settleMs: 60_000, idleMs: 12_000 }
const SHORT: Size = { singles: 2, many: 4, more: 5, composed: 2, rolled: 2, settleMs: 1_000, idleMs: 1_000 }

/** The name, the unit, the value if it was measured, and the target for its ratio to Kubernetes. */
type Row = readonly [string, Unit, (measurement: Measurement) => number | undefined, number?]

const secondsUntilReady = (start?: { readonly readyMs: number }) => start && start.readyMs / 1_000

const rowsOf = ({ many, more, composed, rolled }: Size): readonly Row[] => [
  ['one pod until its process runs', 'ms', ({ one }) => one.runsMs, 0.8],
  ['one pod until Ready', 'ms', ({ one }) => one.readyMs],
  [`${many} pods until Ready`, 's', (all) => secondsUntilReady(all.many), 0.8],
  [`${more} pods until Ready`, 's', (all) => secondsUntilReady(all.more), 0.8],
  [`${many} pods, CPU time`, 's', (all) => all.many.cpuSeconds, 1],
  [
    `${composed} pods with an init container, a sidecar and volumes`,
    's',
    (all) => secondsUntilReady(all.composed),
    0.9,
  ],
  [`${composed} such pods, CPU time`, 's', (all) => all.composed?.cpuSeconds, 1],
  [`rolling replacement of ${rolled}`, 's', ({ roll }) => secondsUntilReady(roll), 0.9],
  ['cold start to the first container', 's', ({ cold }) => cold.runsMs / 1_000, 0.8],
  ['idle CPU time per second, empty', 'ms', ({ empty }) => empty?.cpuMsPerSecond, 0.6],
  [`idle CPU time per second, ${many} pods`, 'ms', ({ full }) => full?.cpuMsPerSecond, 0.35],
  ['memory, empty', 'MB', ({ empty }) => empty?.memoryMB, 0.41],
  [`memory, ${many} pods`, 'MB', ({ full }) => full?.memoryMB, 0.41],
  ['memory with the container runtime, empty', 'MB', ({ empty }) => empty?.withRuntimeMB],
  [`memory with the container runtime, ${many} pods`, 'MB', ({ full }) => full?.withRuntimeMB],
]

function collectRows(collect: Collector, results: ReadonlyMap<string, Measurement>, size: Size): void {
  for (const [what, unit, valueIn, target] of rowsOf(size)) {
    const values = new Map([...results].map(([name, result]) => [name, valueIn(result)]))
    for (const [name, value] of values) if (value !== undefined) collect.add(name, what, unit, value)
    const [ours, theirs] = [values.get('flotilla'), values.get('kubernetes')]
    const goal = target === undefined ? undefined : atMost(target)
    if (ours && theirs) collect.add('flotilla ÷ kubernetes', what, '×', ours / theirs, goal)
  }
}

export const containers: Benchmark = {
  name: 'containers',
  asks: 'real containers on one machine, beside Kubernetes and Nomad',
  lacking: () =>
    requirement('lab') ??
    requirement('docker') ??
    requirement('nftables') ??
    (existsSync('/sys/fs/cgroup/cpuacct') ? undefined : 'the isolated hosts need cgroup v1'),
  async run({ quick, report }) {
    const { KUBE_APISERVER, NOMAD } = process.env
    if ((KUBE_APISERVER || NOMAD) && !existsSync(CNI_PLUGINS))
      throw new Error('Kubernetes and Nomad need the CNI plugins: apt install containernetworking-plugins')
    const programs = { flotilla: bundle(), kubernetes: KUBE_APISERVER && dirname(KUBE_APISERVER), nomad: NOMAD }
    const size = { ...(quick ? SHORT : WHOLE), isStartsOnly: process.env.FLOTILLA_BENCH_STARTS_ONLY === '1' }
    const work = prepareHosts()
    const figures = await rounds(quick ? 1 : 3, 0, async (collect, round) => {
      const results = new Map<string, Measurement>()
      for (const [name, program] of Object.entries(programs)) {
        if (!program) continue
        report(`round ${round + 1}: ${name}`)
        results.set(name, await measureOnHost(join(work, name), name as SystemName, program, size))
      }
      collectRows(collect, results, size)
    })
    const notes = [
      'CPU time for starts covers all processes; idle CPU time and memory (PSS) cover the orchestrator and its etcd',
      'the container runtime is dockerd, containerd and the shims',
      ...(KUBE_APISERVER ? [] : ['Kubernetes was not measured: set KUBE_APISERVER, with the kubelet beside it']),
      ...(NOMAD ? [] : ['Nomad was not measured: set NOMAD to its executable']),
    ]
    return { figures, notes }
  },
}
