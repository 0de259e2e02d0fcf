/** One pass of the election: find the hosts, read their ballots, and store this host's next one. */
import { checkEtcd, findEtcdBinary } from '../../../api-server/managed-etcd/binary.ts'
import { BOOTSTRAP_PORT, formatAddress, MAX_PEERS } from '../../../lib/domain/join/bootstrap-url.ts'
import { discover, type Listing } from './discovery.ts'
import { candidatesOf, type Election, planVote, quorumOf } from './election.ts'
import { chooseOwnAddress, type Host, requireUnexpired } from './host.ts'
import { queryPeers } from './messages.ts'

/** Limits the load on a public discovery service. */
const DISCOVERY_INTERVAL_MS = 2_000

export interface Voting {
  /** Whether etcd is installed. */
  readonly canServe: boolean
  /** Resolves with true if the ballot changed. */
  runRound(): Promise<boolean>
}

export async function createVoting(host: Host): Promise<Voting> {
  const { identity, state, url, signal } = host
  const find = createFinder(host)
  let etcdProblem = await findEtcdProblem()
  return {
    get canServe() {
      return etcdProblem === undefined
    },
    async runRound() {
      requireUnexpired(host)
      etcdProblem &&= await findEtcdProblem()
      const { ballot } = state.current
      const { listed, others, problem } = await find()
      const bound = [...(ballot.proposal ?? []), ...(ballot.promise ? [ballot.promise] : [])]
      const addresses = [...listed, ...others, ...bound.map(({ address }) => address)]
      const { answers, problems } = await queryPeers(identity, addresses, signal)
      const election = { id: identity.id, size: url.size, ballot, listed, voters: answers }
      const vote = planVote(election)
      if (vote !== undefined) {
        await state.update({ ballot: vote.ballot })
        await host.report(vote.reason)
        return true
      }
      const unable = answers
        .filter(({ canServe, address }) => !canServe && listed.includes(address))
        .map(({ id, address }) => (id === identity.id ? etcdProblem : `${address}: it has no usable etcd`))
      await host.report([describeWait(election), problem, ...problems, ...unable].filter(Boolean).join('; '))
      return false
    },
  }
}

async function findEtcdProblem(): Promise<string | undefined> {
  try {
    await checkEtcd(findEtcdBinary(), false)
    return undefined
  } catch {
    return 'this host needs etcd 3.4 or a newer 3.x to become a server (Debian: apt install etcd-server)'
  }
}

function describeWait(election: Election): string {
  const { ballot, voters } = election
  const { promise } = ballot
  if (promise === undefined) {
    const [found, needed] = [candidatesOf(election).length, quorumOf(election)]
    return found < needed ? `waiting for hosts: found ${found} of ${needed}` : 'waiting for the election'
  }
  if (voters.some(({ id }) => id === promise.id)) return 'waiting for the election'
  return `waiting for ${promise.address}, which may have created the fleet; if that host or its disk is permanently lost, give all hosts a new bootstrap URL`
}

/** Remembers the addresses, so that a service that fails or drops entries cannot hide a fleet from this host. */
function createFinder({ url, address, listen, signal }: Host): () => Promise<Listing> {
  const { location } = url
  if ('peers' in location) return async () => ({ listed: location.peers, others: [] })
  const known = new Set<string>()
  let last: Listing = { listed: [], others: [] }
  let dueMs = 0
  return async () => {
    if (performance.now() < dueMs) return last
    const own = formatAddress({ host: chooseOwnAddress([address, listen?.host]), port: listen?.port ?? BOOTSTRAP_PORT })
    const found = await discover(url, location.discovery, own, signal).catch((error: Error) => ({
      ...last,
      problem: error.message,
    }))
    for (const one of [...found.listed, ...found.others]) if (known.size < MAX_PEERS) known.add(one)
    last = { ...found, others: [...known] }
    dueMs = performance.now() + DISCOVERY_INTERVAL_MS
    return last
  }
}
