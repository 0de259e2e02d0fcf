import { MACHINE_OF } from '../../../crds/keys/workloads.ts'
import {
  type Cluster,
  createRule,
  type Filter,
  type Host,
  type Index,
  type IndexContext,
  isPod,
  mergeUnique,
  type PlacementRequest,
} from './rule.ts'

/**
 * MachineOf: the unit runs only where every named unit is placed, in any state, as in fleet. Names are exact. Units
 * that name each other are placed together (together.ts), which fleet could not do.
 */
export const machineOf = createRule<readonly string[]>({
  name: 'machineOf',
  isMachineOnly: false,
  requiredDuringExecution: true,
  isHardToResolve: true,
  // A reference to the unit itself is ignored. In fleet it left the unit pending forever.
  constraint: ({ alias, xFleet, placement }) =>
    mergeUnique(mergeUnique(xFleet.machineOf, placement.machineOf)?.filter((peer) => peer !== alias)),
  index: createPeers,
  preFilter: ([peer] = [], cluster) => (peer === undefined ? undefined : cluster.index(createPeers).hostsOf(peer)),
  filter: (peers, request, cluster) => {
    const placed = cluster.index(createPeers)
    return (
      peers && {
        rejects: (host) => !peers.every((peer) => placed.hostsOf(peer).has(host)),
        explain: (host) =>
          explainMissingPeer(peers, host, placed, cluster, isPod(request) ? `${MACHINE_OF}: ` : 'MachineOf='),
      }
    )
  },
  cacheHints: {
    version: (peers = [], _, cluster) => peers.reduce((sum, peer) => sum + cluster.index(createPeers).version(peer), 0),
  },
})

/** The units, and those that follow one of them directly or through a chain. */
export function withFollowers(requests: readonly PlacementRequest[], cluster: Cluster): PlacementRequest[] {
  const peers = cluster.index(createPeers)
  const found = new Set(requests)
  for (const { name, alias } of found) {
    for (const follower of peers.followersOf(name)) found.add(follower)
    for (const follower of peers.followersOf(alias)) found.add(follower)
  }
  return [...found]
}

/** `optionName`: the option or annotation to name in the message. */
function explainMissingPeer(
  peers: readonly string[],
  host: Host,
  placed: Peers,
  cluster: Cluster,
  optionName: string,
): ReturnType<Filter['explain']> {
  const peer = peers.find((each) => !placed.hostsOf(each).has(host)) ?? ''
  const [first, ...more] = [...placed.hostsOf(peer)].map(({ name }) => name).toSorted()
  if (first === undefined && /[*?[]/.test(peer))
    return {
      reason: `${peer} is not a unit name`,
      fix: `name one unit in ${optionName.trim()} instead of ${peer}: patterns are not supported`,
    }
  if (first === undefined) {
    const isThere = cluster.getRequest(peer) !== undefined
    const fix = isThere
      ? `get ${peer} scheduled: flotilla why ${isPod({ name: peer }) ? peer : `unit/${peer}`}`
      : `apply ${peer}, or remove ${optionName}${peer}`
    return { reason: `${peer} is not placed`, fix }
  }
  const where = more.length > 0 ? `${first} and ${more.length} more` : first
  return { reason: `${peer} is on ${where}`, fix: `remove ${optionName}${peer}` }
}

/** The machines of the units named in MachineOf. Several objects can share one name on their machines. */
interface Peers extends Index {
  hostsOf(name: string): ReadonlySet<Host>
  followersOf(name: string): Iterable<PlacementRequest>
  /** Increases whenever the named unit moves. */
  version(name: string): number
}

interface PeerEntry {
  readonly followers: Set<PlacementRequest>
  readonly counts: Map<Host, number>
  readonly hosts: Set<Host>
  version: number
}

const NOWHERE: ReadonlySet<Host> = new Set()

function createPeers({ findByName, hostOf, recheck }: IndexContext): Peers {
  const entries = new Map<string, PeerEntry>()
  let changes = 0
  const move = (name: string, host: Host, by: 1 | -1, isTrial: boolean): void => {
    const entry = entries.get(name)
    if (!entry) return
    updatePeerEntry(entry, host, by)
    if (isTrial) return
    entry.version = ++changes
    if (by < 0) for (const follower of entry.followers) recheck(follower.name)
  }
  const open = (name: string): PeerEntry => {
    // A recreated entry must not reuse an earlier version.
    const entry: PeerEntry = { followers: new Set(), counts: new Map(), hosts: new Set(), version: ++changes }
    for (const request of findByName(name)) {
      const host = hostOf(request)
      if (host) updatePeerEntry(entry, host, 1)
    }
    entries.set(name, entry)
    return entry
  }
  return {
    add: (follower) => {
      for (const name of machineOf.constraintOf(follower) ?? [])
        (entries.get(name) ?? open(name)).followers.add(follower)
    },
    remove: (follower) => {
      for (const name of machineOf.constraintOf(follower) ?? []) {
        const entry = entries.get(name)
        entry?.followers.delete(follower)
        if (entry?.followers.size === 0) entries.delete(name)
      }
    },
    move: ({ name, alias }, host, by, isTrial) => {
      if (entries.size === 0) return
      move(name, host, by, isTrial)
      if (alias !== name) move(alias, host, by, isTrial)
    },
    hostsOf: (name) => entries.get(name)?.hosts ?? NOWHERE,
    followersOf: (name) => entries.get(name)?.followers ?? [],
    version: (name) => entries.get(name)?.version ?? 0,
  }
}

function updatePeerEntry(entry: PeerEntry, host: Host, by: 1 | -1): void {
  const count = (entry.counts.get(host) ?? 0) + by
  if (count > 0) {
    entry.counts.set(host, count)
    entry.hosts.add(host)
  } else {
    entry.counts.delete(host)
    entry.hosts.delete(host)
  }
}
