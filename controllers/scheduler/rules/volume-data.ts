import type { Condition } from '../../../crds/kind/metadata.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { findPodFault } from '../../../crds/machine/machine-faults.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { listServicesWithData, parseServiceKey } from '../../../lib/domain/workloads/container-files.ts'
import { createRule, type Filter, type Host, type Index, type IndexContext, type Rule } from './rule.ts'

/** Long enough for the reboot of a physical server. The data may be a cache's, which has to fail over in the end. */
const OUTAGE_MS = 600_000

/**
 * A Compose service with data in an unmounted `VOLUME` starts only on a machine that has the data. Once it has a pod,
 * its other replicas may start anywhere. The constraint is the service's key.
 */
export const volumeData: Rule<string> = createRule({
  name: 'volumeData',
  isMachineOnly: false,
  requiredDuringExecution: false,
  constraint: ({ placement }) => {
    const key = placement.pod?.succession?.key
    return key !== undefined && parseServiceKey(key) ? key : undefined
  },
  index: createDataLocations,
  filter: (key, _, cluster) => {
    if (key === undefined) return undefined
    const awaited = cluster.index(createDataLocations).listAwaited(key)
    const [first] = awaited
    if (first === undefined) return undefined
    return { rejects: (host) => !awaited.includes(host), explain: () => explainWait(key, first) }
  },
  cacheHints: {
    machineFields: (machine) => [listServicesWithData(machine), findOutage(machine)?.lastTransitionTime],
    version: (key, _, cluster) =>
      key === undefined ? 0 : cluster.machineChanges + cluster.index(createDataLocations).version,
  },
})

function explainWait(key: string, { name, machine }: Host): ReturnType<Filter['explain']> {
  const { namespace, service } = parseServiceKey(key) ?? {}
  const giveUp = `flotilla compose -p ${namespace} down ${service}`
  const start = machine.spec?.unschedulable ? `run "flotilla uncordon ${name}"` : `let it start on ${name}`
  return {
    reason: `its unmounted VOLUME has data on ${name} (${start} and add a volume, or give the data up with "${giveUp}" and wait 30 s)`,
    fix: `${start}, and add the volume that "flotilla status" then names; to start without the data, run "${giveUp}" and deploy again after 30 s`,
    needsOtherMachine: true,
  }
}

/** Undefined for a cordoned machine, because an operator who has turned it off expects it to return. */
function findOutage(machine: Readonly<Machine>): Condition | undefined {
  if (machine.spec?.unschedulable) return undefined
  const ready = findCondition(machine.status?.conditions, 'Ready')
  return ready?.status === 'True' ? findPodFault(machine) : ready
}

interface DataLocations extends Index {
  /** The machines that the service's next pod has to choose from, sorted by name. Empty if it may start anywhere. */
  listAwaited(key: string): Host[]
  /** Increases when a service gets its first pod or loses its last. */
  readonly version: number
}

interface Holder {
  readonly keys: ReadonlySet<string>
  /** When its services stop waiting, in `Time.nowMs`. Infinity unless the machine has an outage. */
  readonly lostAtMs: number
}

function createDataLocations({ time }: IndexContext): DataLocations {
  const holders = new Map<Host, Holder>()
  const podCounts = new Map<string, number>()
  let version = 0
  return {
    get version() {
      return version
    },
    listAwaited: (key) => {
      if (podCounts.has(key)) return []
      const awaited = [...holders].filter(([, { keys, lostAtMs }]) => keys.has(key) && time.nowMs < lostAtMs)
      return awaited.map(([host]) => host).sort((a, b) => a.index - b.index)
    },
    move: (request, _, by, isTrial) => {
      const key = volumeData.constraintOf(request)
      if (key === undefined) return
      const before = podCounts.get(key) ?? 0
      const after = before + by
      if (after > 0) podCounts.set(key, after)
      else podCounts.delete(key)
      if (!isTrial && (before === 0 || after === 0)) version++
    },
    afterChange: (host) => {
      const keys = new Set(listServicesWithData(host.machine))
      const outage = findOutage(host.machine)
      const outageMs = outage ? time.wallMs - Date.parse(outage.lastTransitionTime) : Number.NEGATIVE_INFINITY
      if (keys.size > 0) holders.set(host, { keys, lostAtMs: time.nowMs + OUTAGE_MS - outageMs })
      else holders.delete(host)
    },
    removeHost: (host) => void holders.delete(host),
    changesAt: () => Array.from(holders, ([host, { lostAtMs }]) => [host, lostAtMs] as const),
  }
}
