/**
 * Measures the time from a machine's power loss until its units are active elsewhere (according to systemd) and its
 * pods are Ready.
 */
import { join } from 'node:path'
import { type ApiClient, connect } from '../../lib/client/client.ts'
import { findInitPid } from '../support/lab/traces.ts'
import { BUSYBOX } from '../support/pods/dockerd.ts'
import { startWeb } from '../support/pods/web-deployment.ts'
import { requirement } from '../support/requirements.ts'
import { until } from '../support/until.ts'
import { measureSiteOutage } from './failover-site.ts'
import { INSTALLED_FLAGS } from './flotilla/bundle.ts'
import { activeSince, agentPid } from './flotilla/machines.ts'
import { dockerOf } from './flotilla/pods.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { watchUnits } from './flotilla/unit-watch.ts'
import { createSleeper, unitName } from './flotilla/units.ts'
import { atMost, type Benchmark, type Goal } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { runLoad } from './load/run.ts'
import { wallClockMs } from './load/template.ts'

const MACHINES = ['m1', 'm2', 'm3']
const UNITS = 12
const PODS = 12
const ELSEWHERE = atMost(10)
const PODS_ELSEWHERE = atMost(12)
const TIMEOUT_MS = 60_000

export const failover: Benchmark = {
  name: 'failover',
  asks: 'time from a machine failure until its units and pods run elsewhere, and a site takes orders again',
  lacking: () => requirement('lab') ?? requirement('docker') ?? requirement('nftables'),
  async run(settings) {
    const workloads = await rounds(settings.quick ? 1 : 3, 0, round)
    const site = await measureSiteOutage(settings)
    return {
      figures: [...workloads, ...site.figures],
      references: [
        { what: 'fleet: 30.6 s', source: 'fleet 1.0 on a cluster of its own' },
        { what: 'Kubernetes: 340 s by default', source: 'its default timeouts' },
      ],
      notes: [
        `${UNITS} units and ${PODS} pods of a Deployment on ${MACHINES.length} machines; PID 1 of one machine is killed, and everything with it`,
        ...(site.notes ?? []),
      ],
    }
  },
}

async function round(collect: Collector): Promise<void> {
  await using flotilla = await startBenchFleet(['up', '--machines', String(MACHINES.length), ...INSTALLED_FLAGS])
  const admin = connect({ kubeconfigPath: join(flotilla.dataDir, 'kubeconfig') })
  try {
    await loseMachine(collect, flotilla, admin)
  } finally {
    await admin.close()
  }
}

async function loseMachine(collect: Collector, flotilla: BenchFleet, admin: ApiClient): Promise<void> {
  await using watch = await watchUnits(flotilla.api)
  const { api } = flotilla
  await runLoad({
    do: 'burst',
    target: api,
    request: createSleeper(api),
    connections: 1,
    firstNumber: 0,
    requests: UNITS,
  })
  const names = Array.from({ length: UNITS }, (_, number) => unitName(number))
  const areReported = () => names.every((name) => watch.seen(name).reportedMs !== undefined)
  await until(areReported, { what: 'units reported active', timeoutMs: TIMEOUT_MS })
  await Promise.all(MACHINES.map(async (machine) => dockerOf(await agentPid(flotilla.dataDir, machine))))
  const command = ['sleep', 'infinity']
  const web = await startWeb(admin, { replicas: PODS, machines: MACHINES, image: BUSYBOX, command })
  const lost = watch.seen(names[0] ?? '').machine ?? ''
  const pid = await findInitPid(flotilla.dataDir, lost)
  if (pid === undefined) throw new Error(`no first process of ${lost}`)
  const killedMs = wallClockMs()
  process.kill(pid, 'SIGKILL')
  const lostUnits = names.filter((name) => watch.seen(name).machine === lost)
  const others = MACHINES.filter((machine) => machine !== lost)
  const areReady = async () => (await web.readyOn(others)) === PODS && wallClockMs()
  const [activeMs, readyMs] = await Promise.all([
    activeElsewhere(flotilla, { lost, lostUnits }),
    until(areReady, { what: `the pods of ${lost} Ready elsewhere`, timeoutMs: TIMEOUT_MS }),
  ])
  const report = (what: string, ms: number, bar: Goal) =>
    collect.add('flotilla', `machine killed → the last of its ${what} elsewhere`, 's', (ms - killedMs) / 1_000, bar)
  report('units active', activeMs, ELSEWHERE)
  report('pods Ready', readyMs, PODS_ELSEWHERE)
}

interface Loss {
  readonly lost: string
  readonly lostUnits: readonly string[]
}

/** Returns the time at which the last unit became active, according to systemd. */
async function activeElsewhere({ dataDir }: BenchFleet, { lost, lostUnits }: Loss): Promise<number> {
  const others = MACHINES.filter((machine) => machine !== lost)
  const agents = await Promise.all(others.map((machine) => agentPid(dataDir, machine)))
  const all = async () => {
    const times = (await Promise.all(agents.map((pid) => activeSince(pid, lostUnits)))).flatMap((each) => [...each])
    return times.length === lostUnits.length && Math.max(...times.map(([, ms]) => ms))
  }
  return until(all, { what: `the units of ${lost} active elsewhere`, timeoutMs: TIMEOUT_MS })
}
