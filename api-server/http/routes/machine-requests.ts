/** Sums the resource requests of the units and pods on each machine. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Pod, Unit } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import { requestsOf } from '../../../lib/domain/workloads/pod-requests.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import type { Registry } from '../../registry/registry.ts'
import { selectablePaths } from '../../registry/selectors.ts'

/** Cores and bytes. */
export interface Amounts {
  readonly cpu: number
  readonly memory: number
}

interface Source {
  readonly kind: Kind
  /** The selectable field that names its machine. */
  readonly machineField: string
  /** Returns undefined if the object no longer reserves resources. */
  requestsOf(object: ApiObject): Readonly<Record<string, string | number>> | undefined
}

const SOURCES: readonly Source[] = [
  {
    kind: Unit as unknown as Kind,
    machineField: 'spec.machineName',
    requestsOf: (object) => {
      const { desiredState, resources } = object.spec as Unit['spec']
      return desiredState === 'inactive' ? undefined : resources?.requests
    },
  },
  {
    kind: Pod as unknown as Kind,
    machineField: 'spec.nodeName',
    requestsOf: (object) => {
      const { status } = object as unknown as Pod
      return status?.phase === 'Succeeded' || status?.phase === 'Failed' ? undefined : requestsOf(object)
    },
  },
]

/** Objects read before yielding to the event loop. */
const BATCH_SIZE = 500
const NOTHING: Amounts = { cpu: 0, memory: 0 }

/** Returns the totals by machine name. */
export async function sumRequestsByMachine({ feed }: Pick<Registry, 'feed'>): Promise<ReadonlyMap<string, Amounts>> {
  const sums = new Map<string, Amounts>()
  for (const source of SOURCES) {
    const place = selectablePaths(source.kind).indexOf(source.machineField)
    for (const [index, entry] of [...feed.cache(source.kind).entries.from('')].entries()) {
      if (index % BATCH_SIZE === BATCH_SIZE - 1) await nextTurn()
      const machine = entry.fields[place]
      if (!machine) continue
      const { cpu, memory } = amountsOf(entry, source)
      const before = sums.get(machine) ?? NOTHING
      sums.set(machine, { cpu: before.cpu + cpu, memory: before.memory + memory })
    }
  }
  return sums
}

/** Cached because every call visits all objects. */
const known = new WeakMap<Entry, Amounts>()

function amountsOf(entry: Entry, source: Source): Amounts {
  let amounts = known.get(entry)
  if (amounts === undefined) {
    const requests = entry.bytes.includes('"resources":{"') ? source.requestsOf(objectOf(entry)) : undefined
    const amount = (name: string) => Math.max(0, quantityNumber(requests?.[name] ?? 0) || 0)
    amounts = requests ? { cpu: amount('cpu'), memory: amount('memory') } : NOTHING
    known.set(entry, amounts)
  }
  return amounts
}
