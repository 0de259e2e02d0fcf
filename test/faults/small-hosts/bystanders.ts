/** Judges a load by its effect on everything else: the customer's orders, the other workloads and the machines. */
import { Node, Pod } from '../../../crds/kubernetes/index.ts'
import { readMachineUsage } from '../../support/lab/limits.ts'
import { until } from '../../support/until.ts'
import type { Order } from '../failover/site/client.ts'
import { findPrimary } from '../failover/site/leaders.ts'
import { hasFailed } from '../failover/site/outage.ts'
import { NAMESPACE, type Site } from '../failover/site/setup.ts'
import { HOSTS, type PowerFleet } from '../power/fleet.ts'

/** Runs on every host, so that a Unit is among the bystanders. */
export const IDLE_UNIT = {
  apiVersion: 'flotilla.dev/v1',
  kind: 'Unit',
  metadata: { name: 'idle.service' },
  spec: { content: '[Service]\nExecStart=/bin/sleep infinity\nRestart=always\n', placement: { global: true } },
}

const MAX_GAP_MS = 5_000
const SAMPLE_INTERVAL_MS = 250
const READ = { timeoutMs: 30_000 }
const SERVICES = "'flotilla-*' docker.service containerd.service systemd-journald.service idle.service"

export interface Impact {
  /** One line. */
  readonly figures: string
  readonly peakAnonymousBytes: number
  readonly peakCacheBytes: number
  /** Empty if nothing else was affected. */
  readonly faults: readonly string[]
}

/** Returns a line that changes if the pod is replaced or restarts. */
export function describePod({ metadata, status }: Pod): string {
  const restarts = status?.containerStatuses?.map(({ restartCount }) => restartCount)
  return `pod ${metadata.name} ${metadata.uid} ${status?.phase}, ${restarts} restarts`
}

/** Returns a line for each running service that matches the arguments of systemctl. It changes with a restart. */
export async function describeServices(fleet: PowerFleet, host: string, patterns: string): Promise<string[]> {
  const script = `systemctl list-units --type service --state running --plain --no-legend ${patterns} |
    while read -r name _; do echo "${host} $name $(systemctl show --value --property InvocationID "$name")"; done`
  return (await fleet.on(host, script)).split('\n')
}

/** Returns lines that change if a machine is lost, a pod or service restarts, or the database fails over. */
async function describeBystanders({ fleet }: Site): Promise<string[]> {
  const lines = [`primary ${(await findPrimary(fleet)).pod}`]
  for (const { metadata, status } of (await fleet.admin.list(Node)).items) {
    const ready = status?.conditions?.find(({ type }) => type === 'Ready')
    lines.push(`machine ${metadata.name} Ready=${ready?.status} since ${ready?.lastTransitionTime}`)
  }
  for (const pod of (await fleet.admin.list(Pod, { namespace: NAMESPACE })).items) lines.push(describePod(pod))
  for (const host of HOSTS) lines.push(...(await describeServices(fleet, host, SERVICES)))
  return lines
}

/** The longest time in which one of the site's addresses acknowledged no order. The others must not hide it. */
function longestGapMs(orders: readonly Order[], addresses: readonly string[], startMs: number, endMs: number): number {
  let longestMs = 0
  for (const address of addresses) {
    const acknowledged = orders.filter((order) => order.address === address && !hasFailed(order))
    const times = acknowledged.map((order) => order.endMs).sort((a, b) => a - b)
    let previousMs = startMs
    for (const timeMs of [...times, endMs]) {
      longestMs = Math.max(longestMs, timeMs - previousMs)
      previousMs = timeMs
    }
  }
  return longestMs
}

export const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`
const mebibytes = (bytes: number): string => `${Math.round(bytes / 2 ** 20)} MiB`

/** Runs `disturb`, which puts a load on `host`. */
export async function measureImpact(site: Site, host: string, disturb: () => Promise<void>): Promise<Impact> {
  const { fleet, client } = site
  const describe = () => until(() => describeBystanders(site), { what: 'the state of the bystanders', ...READ })
  const before = await describe()
  const peak = { anonymousBytes: 0, cacheBytes: 0, tasks: 0 }
  const sample = async (): Promise<void> => {
    const usage = await readMachineUsage(fleet.hosts.dataDir, host)
    for (const key of ['anonymousBytes', 'cacheBytes', 'tasks'] as const) peak[key] = Math.max(peak[key], usage[key])
  }
  const timer = setInterval(() => void sample(), SAMPLE_INTERVAL_MS)
  const startMs = performance.now()
  await disturb().finally(() => clearInterval(timer))
  const endMs = performance.now()
  await until(() => client.ordersSince(endMs).length > 0, { what: 'the last orders', ...READ })

  const orders = client.ordersSince(startMs).filter((order) => order.startMs < endMs)
  const failures = orders.filter(hasFailed)
  const addresses = HOSTS.map((name) => fleet.address(name))
  const gapMs = longestGapMs(orders, addresses, startMs, endMs)
  const after = await describe()
  const faults = before.filter((line) => !after.includes(line)).map((line) => `no longer true: ${line}`)
  if (gapMs > MAX_GAP_MS) {
    const errors = new Set(failures.map(({ error }) => error))
    faults.push(`an address took no order for ${seconds(gapMs)}: ${[...errors].join('; ')}`)
  }
  const figures = [
    `${failures.length} of ${orders.length} orders failed, longest gap ${seconds(gapMs)}`,
    `peaks of ${mebibytes(peak.anonymousBytes)}, ${mebibytes(peak.cacheBytes)} of cache and ${peak.tasks} tasks`,
  ].join('; ')
  return { figures, peakAnonymousBytes: peak.anonymousBytes, peakCacheBytes: peak.cacheBytes, faults }
}
