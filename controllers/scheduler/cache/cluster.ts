/**
 * Machines and the units placed on them, updated incrementally between rounds.
 * `test/unit/controllers/scheduler/cache.test.ts` checks it against a cache built from scratch.
 */
import { nodeLabels } from '../../../crds/kubernetes/node-labels.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { binarySearch } from '../../../lib/util/binary-search.ts'
import { RULES } from '../rules/index.ts'
import type { Cluster, Host, Index, IndexContext, IndexFactory, PlacementRequest, Time } from '../rules/rule.ts'
import { createEligibility, type Eligible, type Journals } from './eligible.ts'
import { createJournal } from './journal.ts'

export interface ClusterCache extends Cluster {
  /** Returns true if a field that some rule reads has changed. */
  setMachine(machine: Readonly<Machine>): boolean
  /** Returns the names of the units that were placed on the machine. */
  removeMachine(name: string): readonly string[]
  /** Must be called before the unit is placed or evaluated. */
  addRequest(request: PlacementRequest): void
  removeRequest(request: PlacementRequest): void
  hostOf(request: PlacementRequest): Host | undefined
  place(request: PlacementRequest, host: Host): void
  remove(request: PlacementRequest): void
  /** Runs `work`, which must undo its own placements, without recording changes. */
  trial<T>(work: () => T): T
  /** The machines that pass the filters that depend only on the machine. */
  eligible(request: PlacementRequest): Eligible
  /** Returns true if the elapsed time changed the result for some machine. */
  setTime(nowMs: number, wallMs: number): boolean
  /** The next time at which a result changes without an event. */
  readonly dueAtMs: number
  readonly journals: Journals
  /** Names of placed units that must be rechecked for eviction. */
  readonly rechecks: Set<string>
  /** Describes the first inconsistency in the rules' indexes. */
  findInconsistency(): string | undefined
}

interface MutableHost extends Host {
  index: number
  machine: Readonly<Machine>
  labels: Readonly<Record<string, string>>
  /** The machine fields that rules read, serialized. */
  ruleInputs: string
  readonly requests: Set<PlacementRequest>
}

interface Parts {
  readonly machines: ReturnType<typeof createHostStore>
  readonly requests: ReturnType<typeof createRequestStore>
  /** By unit name. */
  readonly placed: Map<string, MutableHost>
  readonly journals: Journals
  readonly rechecks: Set<string>
  readonly time: { -readonly [Clock in keyof Time]: Time[Clock] }
  readonly indexes: ReturnType<typeof createIndexes>
  readonly invalidate: (host: Host) => void
}

/** `isSnapshot`: the cluster serves a simulation and has not observed when objects changed. */
export function createCluster({ isSnapshot = false } = {}): ClusterCache {
  const parts = createParts(isSnapshot)
  const { machines, requests, placed, journals, rechecks, indexes } = parts
  const { index } = indexes
  const { place, remove, trial } = createPlacements(parts)
  const cluster: ClusterCache = {
    hosts: machines.hosts,
    getHost: machines.named,
    getRequest: requests.named,
    index,
    journals,
    rechecks,
    place,
    remove,
    trial,
    ...machineChanges(parts, remove),
    hostOf: ({ name }) => placed.get(name),
    addRequest: (request) => {
      requests.add(request)
      for (const add of indexes.add) add(request)
    },
    removeRequest: (request) => {
      remove(request)
      requests.remove(request)
      for (const drop of indexes.remove) drop(request)
    },
    eligible: (request) => eligible(request),
    domains: (request, topologyKey) => eligible(request).domains(topologyKey),
    setTime: (nowMs, wallMs) => setTime(parts, nowMs, wallMs),
    get dueAtMs() {
      return dueAtMs(parts)
    },
    get unitChanges() {
      return requests.changes
    },
    get machineChanges() {
      return journals.machines.head
    },
    findInconsistency: () =>
      indexes.all.map((each) => each.findInconsistency?.(machines.hosts)).find((wrong) => wrong !== undefined),
  }
  const eligible = createEligibility(cluster, journals)
  return cluster
}

function createParts(isSnapshot: boolean): Parts {
  const machines = createHostStore()
  const requests = createRequestStore()
  const placed = new Map<string, MutableHost>()
  const journals = { machines: createJournal<Host>(), released: createJournal<Host>(), all: createJournal<Host>() }
  const rechecks = new Set<string>()
  const invalidate = (host: Host): void => {
    for (const journal of Object.values(journals)) journal.add(host)
    for (const request of host.requests) rechecks.add(request.name)
  }
  const time = { nowMs: 0, wallMs: 0 }
  const indexes = createIndexes({
    time,
    isSnapshot,
    all: requests.all,
    findByName: requests.findByName,
    findByAlias: requests.findByAlias,
    invalidate,
    hostOf: ({ name }) => placed.get(name),
    recheck: (name) => void rechecks.add(name),
  })
  return { machines, requests, placed, journals, rechecks, time, indexes, invalidate }
}

function createPlacements(parts: Parts): Pick<ClusterCache, 'place' | 'remove' | 'trial'> {
  const { machines, placed, journals, rechecks, indexes } = parts
  let trials = 0
  const notifyIndexes = (request: PlacementRequest, host: Host, by: 1 | -1): void => {
    for (const move of indexes.move) move(request, host, by, trials > 0)
    if (trials > 0) return
    journals.all.add(host)
    if (by > 0) rechecks.add(request.name)
    else journals.released.add(host)
  }
  return {
    place: (request, { name }) => {
      const host = machines.named(name)
      if (!host || placed.has(request.name))
        throw new Error(`${request.name} is already placed, or its machine is not in the cluster`)
      placed.set(request.name, host)
      host.requests.add(request)
      notifyIndexes(request, host, 1)
    },
    remove: (request) => {
      const host = placed.get(request.name)
      if (!host) return
      placed.delete(request.name)
      host.requests.delete(request)
      notifyIndexes(request, host, -1)
    },
    trial: (work) => {
      trials++
      try {
        return work()
      } finally {
        trials--
      }
    },
  }
}

function machineChanges(
  { machines, indexes, invalidate }: Parts,
  remove: (request: PlacementRequest) => void,
): Pick<ClusterCache, 'setMachine' | 'removeMachine'> {
  return {
    setMachine: (machine) => {
      const known = machines.named(machine.metadata.name)
      const facts = serializeRuleInputs(machine)
      if (known?.ruleInputs === facts) {
        known.machine = machine
        return false
      }
      const host = known ?? machines.add(machine)
      for (const each of indexes.all) each.beforeChange?.(host)
      Object.assign(host, { machine, ruleInputs: facts, labels: nodeLabels(machine) })
      for (const each of indexes.all) each.afterChange?.(host)
      invalidate(host)
      return true
    },
    removeMachine: (name) => {
      const host = machines.named(name)
      if (!host) return []
      const there = [...host.requests]
      for (const request of there) remove(request)
      machines.remove(host)
      for (const each of indexes.all) each.removeHost?.(host)
      invalidate(host)
      return there.map((request) => request.name)
    },
  }
}

function setTime({ time, indexes, invalidate }: Parts, nowMs: number, wallMs: number): boolean {
  const beforeMs = time.nowMs
  Object.assign(time, { nowMs, wallMs })
  const hosts = new Set<Host>()
  for (const changesAt of indexes.changesAt)
    for (const [host, atMs] of changesAt()) if (beforeMs < atMs && atMs <= nowMs) hosts.add(host)
  for (const host of hosts) invalidate(host)
  return hosts.size > 0
}

function dueAtMs({ time, indexes }: Parts): number {
  let dueMs = Number.POSITIVE_INFINITY
  for (const changesAt of indexes.changesAt)
    for (const [, atMs] of changesAt()) if (atMs > time.nowMs && atMs < dueMs) dueMs = atMs
  return dueMs
}

/** Creates each rule's index once, dependencies first. */
function createIndexes(units: Omit<IndexContext, 'index'>) {
  const known = new Map<IndexFactory<Index>, Index>()
  const index = <Kept extends Index>(make: IndexFactory<Kept>): Kept => {
    // Each entry was created by its key, so the cast is safe.
    const found = known.get(make) as Kept | undefined
    if (!found) throw new Error(`no rule has ${make.name} as its index`)
    return found
  }
  const begin = <Kept extends Index>(make: IndexFactory<Kept>): Kept => {
    if (!known.has(make)) known.set(make, make({ ...units, index: begin }))
    return index(make)
  }
  for (const rule of RULES) if (rule.index) begin(rule.index)
  const all = [...known.values()]
  return {
    index,
    all,
    // These run for every placement, so indexes without a handler are filtered out in advance.
    add: all.flatMap(({ add }) => add ?? []),
    remove: all.flatMap(({ remove }) => remove ?? []),
    move: all.flatMap(({ move }) => move ?? []),
    changesAt: all.flatMap(({ changesAt }) => changesAt ?? []),
  }
}

const RULES_WITH_INPUTS = RULES.filter(({ cacheHints }) => cacheHints?.machineFields)

function serializeRuleInputs(machine: Readonly<Machine>): string {
  return JSON.stringify([
    nodeLabels(machine),
    ...RULES_WITH_INPUTS.map((rule) => rule.cacheHints?.machineFields?.(machine)),
  ])
}

/** Keeps the hosts sorted by name. */
function createHostStore() {
  const hosts: MutableHost[] = []
  /** IDs of removed hosts. */
  const freed: number[] = []
  const byName = new Map<string, MutableHost>()
  const numberFrom = (first: number): void => {
    for (const [offset, host] of hosts.slice(first).entries()) host.index = first + offset
  }
  return {
    hosts: hosts as readonly MutableHost[],
    named: (name: string): MutableHost | undefined => byName.get(name),
    add: (machine: Readonly<Machine>): MutableHost => {
      const { name } = machine.metadata
      const [id, at] = [freed.pop() ?? hosts.length, insertionIndex(hosts, name)]
      const host: MutableHost = { name, index: at, id, machine, labels: {}, ruleInputs: '', requests: new Set() }
      hosts.splice(at, 0, host)
      byName.set(name, host)
      numberFrom(at)
      return host
    },
    remove: (host: MutableHost): void => {
      hosts.splice(host.index, 1)
      byName.delete(host.name)
      freed.push(host.id)
      numberFrom(host.index)
    },
  }
}

function insertionIndex(hosts: readonly MutableHost[], name: string): number {
  return binarySearch(hosts.length, (at) => (hosts[at]?.name ?? '') < name)
}

const NONE: readonly PlacementRequest[] = []

function createRequestStore() {
  const byName = new Map<string, PlacementRequest>()
  /** Units whose name on the machine differs from the object's name. These are rare. */
  const others = new Map<string, readonly PlacementRequest[]>()
  let changes = 0
  return {
    named: (name: string): PlacementRequest | undefined => byName.get(name),
    findByName: (name: string): readonly PlacementRequest[] => {
      const own = byName.get(name)
      const same = others.get(name) ?? NONE
      return own ? [own, ...same] : same
    },
    findByAlias: (alias: string): readonly PlacementRequest[] => {
      const own = byName.get(alias)
      const same = others.get(alias) ?? NONE
      return own?.alias === alias ? [own, ...same] : same
    },
    all: (): Iterable<PlacementRequest> => byName.values(),
    add: (request: PlacementRequest): void => {
      changes++
      byName.set(request.name, request)
      if (request.alias !== request.name) others.set(request.alias, [...(others.get(request.alias) ?? NONE), request])
    },
    remove: (request: PlacementRequest): void => {
      changes++
      byName.delete(request.name)
      const rest = (others.get(request.alias) ?? NONE).filter((each) => each !== request)
      if (rest.length > 0) others.set(request.alias, rest)
      else others.delete(request.alias)
    },
    get changes() {
      return changes
    },
  }
}
