/**
 * `measure.ts SYSTEM PROGRAM SIZE` starts one orchestrator on the isolated host, measures it, and writes result.json.
 * It is driven through its API, so that no command's startup time is counted.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { median } from '../harness/statistics.ts'
import { startNomad } from './nomad.ts'
import { startFlotillaSystem, startKubernetes } from './orchestrators.ts'
import { eventually, HOST, REPORT_PORT } from './system.ts'

export interface Size {
  readonly singles: number
  readonly many: number
  /** A second, larger number of pods that start at once. */
  readonly more: number
  readonly composed: number
  readonly rolled: number
  /** How long a system is left alone before its idle usage is sampled. */
  readonly settleMs: number
  readonly idleMs: number
  /** Measures only the cold start, the single pods and the first burst. */
  readonly isStartsOnly?: boolean
}
export type Measurement = Awaited<ReturnType<typeof measure>>

const SYSTEMS = { flotilla: startFlotillaSystem, kubernetes: startKubernetes, nomad: startNomad }
export type SystemName = keyof typeof SYSTEMS

const ORCHESTRATOR =
  /^(?:\S*\/)?(?:node (?:-\S+ )*\S*flotilla\.js|etcd|kube-\S+|kubelet|nomad|ip (?:-4 )?monitor|nft monitor)\b/
const RUNTIME = /^(?:\S*\/)?(?:dockerd|docker-proxy|containerd)\b/
const MS_PER_TICK = 10

const processes = (pattern: RegExp) =>
  readdirSync('/proc').filter((pid) => pattern.test(readTextOrEmpty(`/proc/${pid}/cmdline`).replaceAll('\0', ' ')))
const sum = (values: readonly number[]) => values.reduce((total, value) => total + value, 0)

/** The orchestrator's share of a core, with the children that have exited, and its proportional set size. */
async function idle({ settleMs, idleMs: periodMs }: Size) {
  const ticksOf = (pid: string) =>
    readTextOrEmpty(`/proc/${pid}/stat`).split(') ').at(-1)?.split(' ').slice(11, 15) ?? []
  const kibOf = (pid: string) => Number(/^Pss:\s+(\d+)/m.exec(readTextOrEmpty(`/proc/${pid}/smaps_rollup`))?.[1] ?? 0)
  await delay(settleMs)
  const pids = processes(ORCHESTRATOR)
  const before = sum(pids.flatMap(ticksOf).map(Number))
  await delay(periodMs)
  const ticks = sum(pids.flatMap(ticksOf).map(Number)) - before
  const memoryMB = sum(pids.map(kibOf)) / 1_024
  const runtimeMB = sum(processes(RUNTIME).map(kibOf)) / 1_024
  return { cpuMsPerSecond: (ticks * MS_PER_TICK * 1_000) / periodMs, memoryMB, withRuntimeMB: memoryMB + runtimeMB }
}

/** Of everything on the isolated host but this process. */
function cpuSeconds(): number {
  const { user, system } = process.cpuUsage()
  return Number(readFileSync('/sys/fs/cgroup/cpuacct/cpuacct.usage', 'utf8')) / 1e9 - (user + system) / 1e6
}

/** The times at which workloads read the clock, by their tag. */
function collectStartTimes(): ReadonlyMap<string, readonly number[]> {
  const times = new Map<string, number[]>()
  const report = /tv_sec: +(\d+)\s+time.tv_usec: +(\d+)/
  createServer((socket) => {
    let text = ''
    socket.on('error', () => undefined)
    socket.on('data', (chunk) => {
      text += chunk
      const [[, seconds, micros] = [], [, tag] = []] = [report.exec(text) ?? [], /tag (\S+)\n/.exec(text) ?? []]
      if (tag === undefined) return
      times.set(tag, [...(times.get(tag) ?? []), Number(seconds) * 1_000 + Number(micros) / 1_000])
      socket.end()
    })
  }).listen(REPORT_PORT, HOST)
  return times
}

async function measure(name: SystemName, program: string, size: Size) {
  const times = collectStartTimes()
  const timed = async (tag: string, count: number, start: () => Promise<void>, sinceMs = Date.now()) => {
    const before = cpuSeconds()
    await start()
    const readyMs = Date.now() - sinceMs
    await eventually(`${count} reports of ${tag}`, () => times.get(tag)?.length === count)
    return { runsMs: Math.max(...(times.get(tag) ?? [])) - sinceMs, readyMs, cpuSeconds: cpuSeconds() - before }
  }
  const bootMs = Date.now()
  const system = await SYSTEMS[name](program)
  const remove = async (tag: string): Promise<void> => {
    await system.remove(tag)
    await eventually('no workloads', () => processes(/sleep 86400/).length === 0, 100)
    const endMs = Date.now() + 15_000
    await eventually('no shims', () => Date.now() > endMs || processes(/containerd-shim/).length === 0, 100)
  }
  const cold = await timed('first', 1, () => system.startOne('first'), bootMs)
  await remove('first')
  const empty = size.isStartsOnly ? undefined : await idle(size)
  const singles = []
  for (let round = 0; round < size.singles; round++) {
    // Spread over a second, so that the starts do not fall into step with a polling loop.
    await delay(300 + (1_000 * round) / size.singles)
    singles.push(await timed(`one${round}`, 1, () => system.startOne(`one${round}`)))
    await remove(`one${round}`)
  }
  const one = {
    runsMs: median(singles.map((each) => each.runsMs)),
    readyMs: median(singles.map((each) => each.readyMs)),
  }
  const many = await timed('many', size.many, () => system.startMany('many', size.many, 'simple'))
  if (size.isStartsOnly) return { cold, one, many }
  const full = await idle(size)
  await remove('many')
  const more = await timed('more', size.more, () => system.startMany('more', size.more, 'simple'))
  await remove('more')
  const composed = await timed('composed', size.composed, () => system.startMany('composed', size.composed, 'composed'))
  await remove('composed')
  await timed('old', size.rolled, () => system.startMany('old', size.rolled, 'simple'))
  await delay(2_000)
  const roll = await timed('new', size.rolled, () => system.roll('old', 'new', size.rolled))
  return { cold, empty, one, many, more, full, composed, roll }
}

const [name, program = '', size = ''] = process.argv.slice(2)
writeFileSync('result.json', JSON.stringify(await measure(name as SystemName, program, JSON.parse(size))))
process.exit()
