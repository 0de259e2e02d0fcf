/** Measures what each host of an installed fleet uses while nothing changes. */
import { setTimeout as delay } from 'node:timers/promises'
import { requirement } from '../support/requirements.ts'
import { atMost, type Benchmark, type Goal } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import {
  FLEET_REQUIREMENTS,
  type InstalledFleet,
  listUnhealthy,
  PODS_PER_MACHINE,
  SERVERS,
  startInstalledFleet,
} from './idle/fleet.ts'
import { type ApiCounts, listRequests, readApiCounts } from './idle/requests.ts'
import { type Counters, readUsage, type Usage } from './idle/usage.ts'

/** Including the servers. */
const MACHINES = Number(process.env.FLOTILLA_BENCH_MACHINES ?? 30)
/** A host with slow cores cannot renew the default leases of 30 machines. */
const LEASE = process.env.FLOTILLA_BENCH_LEASE
const MIN_MACHINES = SERVERS.length + 1
const SETTLE_MS = 60_000
/** A multiple of the periods of nearly all timers. */
const SAMPLE_MS = 60_000
const QUICK_MS = 5_000
const SECONDS_PER_DAY = 86_400
/** In GB per day. Both figures grow with the fleet, so only the smallest has targets. */
const GOALS: { readonly written?: Goal; readonly sent?: Goal } =
  MACHINES === MIN_MACHINES ? { written: atMost(2), sent: atMost(0.7) } : {}

interface Sample {
  readonly before: Usage
  readonly after: Usage
}

export const idle: Benchmark = {
  name: 'idle',
  asks: `cost per host of an idle fleet on WireGuard, with ${SERVERS.length} servers and ${PODS_PER_MACHINE} pods per machine`,
  lacking: () => FLEET_REQUIREMENTS.map((name) => requirement(name)).find((reason) => reason !== undefined),
  async run({ quick, report }) {
    if (!(MACHINES >= MIN_MACHINES)) throw new Error(`FLOTILLA_BENCH_MACHINES must be at least ${MIN_MACHINES}`)
    const flags = LEASE === undefined ? '' : `--lease-duration=${LEASE}`
    await using fleet = await startInstalledFleet(quick ? MIN_MACHINES : MACHINES, report, flags)
    report('measuring')
    await delay(quick ? QUICK_MS : SETTLE_MS)
    const counts = await readApiCounts(fleet)
    const figures = await rounds(quick ? 1 : 3, 0, (collect) =>
      sampleFleet(collect, fleet, quick ? QUICK_MS : SAMPLE_MS),
    )
    return {
      figures: figures.toSorted((a, b) => a.what.localeCompare(b.what) || a.who.localeCompare(b.who)),
      notes: [
        `${fleet.hosts.length} machines, including the servers; "machine" is the mean of the others`,
        `lease duration: ${LEASE ?? 'the default'}`,
        'the first server normally leads etcd and the controllers',
        "Flotilla's CPU time and memory include etcd; wireguard-go, for a kernel without WireGuard, is in the whole host's only",
        'the hosts share the pages of their programs, so a separate host needs more than the PSS and less than the RSS',
        ...describeApiLoad(counts, await readApiCounts(fleet)),
      ],
    }
  },
}

async function sampleFleet(collect: Collector, fleet: InstalledFleet, durationMs: number): Promise<void> {
  const samples = await Promise.all(
    fleet.hosts.map(async (host): Promise<Sample> => {
      const before = await readUsage(fleet.dataDir, host)
      await delay(durationMs)
      return { before, after: await readUsage(fleet.dataDir, host) }
    }),
  )
  const unhealthy = await listUnhealthy(fleet.admin)
  if (unhealthy.length > 0) throw new Error(`the fleet is not idle; unhealthy machines: ${unhealthy.join(', ')}`)
  for (const [index, name] of SERVERS.entries()) addFigures(collect, name, samples.slice(index, index + 1))
  addFigures(collect, 'machine', samples.slice(SERVERS.length))
}

function addFigures(collect: Collector, who: string, samples: readonly Sample[]): void {
  const mean = (read: (sample: Sample) => number): number =>
    samples.reduce((total, sample) => total + read(sample), 0) / samples.length
  const last = (gauge: keyof Usage): number => mean(({ after }) => after[gauge])
  const perSecond = (counter: keyof Counters): number =>
    mean(({ before, after }) => (after[counter] - before[counter]) / (after.seconds - before.seconds))
  const dailyGB = (counter: keyof Counters): number => (perSecond(counter) * SECONDS_PER_DAY) / 1e9
  collect.add(who, 'CPU, Flotilla', '%', perSecond('cpuSeconds') * 100)
  collect.add(who, 'CPU, whole host', '%', perSecond('hostCpuSeconds') * 100)
  collect.add(who, 'memory (PSS), Flotilla', 'MB', last('memoryMB'))
  collect.add(who, 'memory (PSS), with the container runtime', 'MB', last('memoryMB') + last('runtimeMemoryMB'))
  collect.add(who, 'memory (RSS), with the container runtime', 'MB', last('residentMB'))
  collect.add(who, 'disk, written per day', 'GB', dailyGB('writtenBytes'), GOALS.written)
  collect.add(who, 'disk, flushes', '/s', perSecond('flushes'))
  collect.add(who, 'network, sent per day', 'GB', dailyGB('sentBytes'), GOALS.sent)
  collect.add(who, 'network, received per day', 'GB', dailyGB('receivedBytes'))
}

function describeApiLoad(before: ApiCounts, after: ApiCounts): string[] {
  const perMinute = (count: number): string => ((count * 60) / (after.seconds - before.seconds)).toFixed(1)
  const requests = listRequests(before, after).map(({ name, count }) => `${perMinute(count)} ${name}`)
  return [
    `requests per minute: ${requests.join(', ')}`,
    `${after.openWatches} watches received ${perMinute(after.watchEvents - before.watchEvents)} events and bookmarks per minute`,
  ]
}
