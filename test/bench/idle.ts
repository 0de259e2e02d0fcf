/** Measures what each host of an installed fleet uses while nothing changes. */
import { setTimeout as delay } from 'node:timers/promises'
import { requirement } from '../support/requirements.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { HOSTS, PODS, SERVERS, startInstalledFleet } from './idle/fleet.ts'
import { type Counters, readUsage, type Usage } from './idle/usage.ts'

const SETTLE_MS = 40_000
/** A multiple of the periods of nearly all timers. */
const SAMPLE_MS = 60_000
const QUICK_MS = 5_000
const SECONDS_PER_DAY = 86_400
const REQUIREMENTS = ['lab', 'etcd', 'docker', 'wireguard'] as const

export const idle: Benchmark = {
  name: 'idle',
  asks: `cost per host of an idle fleet: ${SERVERS.length} servers with etcd, one more machine, WireGuard and ${PODS} pods`,
  lacking: () => REQUIREMENTS.map((name) => requirement(name)).find((reason) => reason !== undefined),
  async run({ quick, report }) {
    await using fleet = await startInstalledFleet(report)
    report('measuring')
    await delay(quick ? QUICK_MS : SETTLE_MS)
    const sampleHost = async (collect: Collector, host: string): Promise<void> => {
      const before = await readUsage(fleet.dataDir, host)
      await delay(quick ? QUICK_MS : SAMPLE_MS)
      addFigures(collect, host, before, await readUsage(fleet.dataDir, host))
    }
    const figures = await rounds(quick ? 1 : 3, 0, async (collect) => {
      await Promise.all(HOSTS.map((host) => sampleHost(collect, host)))
    })
    return {
      figures: figures.toSorted((a, b) => a.what.localeCompare(b.what) || a.who.localeCompare(b.who)),
      notes: [
        'every server is also a machine; the first one normally leads etcd and the controllers',
        "Flotilla's CPU time and memory include etcd; wireguard-go, for a kernel without WireGuard, is in the whole host's only",
        'memory is the proportional set size, and the hosts share the pages of their programs',
      ],
    }
  },
}

function addFigures(collect: Collector, host: string, before: Usage, after: Usage): void {
  const perSecond = (counter: keyof Counters): number =>
    (after[counter] - before[counter]) / (after.seconds - before.seconds)
  const dailyGB = (counter: keyof Counters): number => (perSecond(counter) * SECONDS_PER_DAY) / 1e9
  collect.add(host, 'CPU, Flotilla', '%', perSecond('cpuSeconds') * 100)
  collect.add(host, 'CPU, whole host', '%', perSecond('hostCpuSeconds') * 100)
  collect.add(host, 'memory, Flotilla', 'MB', after.memoryMB)
  collect.add(host, 'memory, with the container runtime', 'MB', after.memoryMB + after.runtimeMemoryMB)
  collect.add(host, 'disk, written per day', 'GB', dailyGB('writtenBytes'), atMost(3))
  collect.add(host, 'disk, flushes', '/s', perSecond('flushes'))
  collect.add(host, 'network, sent per day', 'GB', dailyGB('sentBytes'), atMost(0.7))
  collect.add(host, 'network, received per day', 'GB', dailyGB('receivedBytes'))
}
