/**
 * Elects the founder, the one host that creates the CA, with a two-phase commit. Hosts only read each other's ballots,
 * and a host stores its ballot before it shows it, so a crash or a delay at any point is harmless.
 *
 * A proposer commits once every host in its proposal has promised that round. A host holds one promise at a time, and
 * only the proposer's own ballot releases it; no timeout does. Two committed proposals therefore share no host.
 */
import * as z from 'zod'
import { MAX_PEERS } from '../../../lib/domain/join/bootstrap-url.ts'

/** `id` is the hash of the host's TLS key, and `address` is `HOST:PORT` of its bootstrap listener. */
const Peer = z.object({ id: z.string().max(100), address: z.string().max(300) })
export type Peer = z.output<typeof Peer>

const Peers = z.array(Peer).min(1).max(MAX_PEERS)

export const Ballot = z.object({
  /** The number of proposals that this host has made. */
  round: z.int().min(0),
  /** The hosts whose promises this round needs, the proposer first. */
  proposal: Peers.optional(),
  promise: Peer.extend({ round: z.int() }).optional(),
  /** The final result, the founder first. */
  servers: Peers.optional(),
})
export type Ballot = z.output<typeof Ballot>

/** An authenticated host and the ballot that it showed. */
export interface Voter extends Peer {
  readonly ballot: Ballot
  /** False if the host could not run a server. */
  readonly canServe: boolean
}

export interface Election {
  readonly id: string
  readonly size: number
  readonly ballot: Ballot
  /** The addresses whose hosts may become servers. */
  readonly listed: readonly string[]
  /** The hosts that answered, including this one if it is listed. */
  readonly voters: readonly Voter[]
}

export interface Vote {
  readonly ballot: Ballot
  readonly reason: string
}

/** Any two proposals among the same listed hosts overlap, because each needs a majority. */
export const quorumOf = ({ size, listed }: Pick<Election, 'size' | 'listed'>): number =>
  Math.max(size, Math.floor(listed.length / 2) + 1)

/** The listed hosts that answered and can run a server. A host that answers at several addresses counts once. */
export function candidatesOf({ listed, voters }: Pick<Election, 'listed' | 'voters'>): Voter[] {
  const found = listed.flatMap((address) => voters.filter((voter) => voter.address === address && voter.canServe))
  return found.filter(({ id }, index) => found.findIndex((other) => other.id === id) === index)
}

/** Returns this host's next ballot, or undefined if it must wait. */
export function planVote(election: Election): Vote | undefined {
  const { id, ballot, voters } = election
  const { round, promise, proposal } = ballot
  if (ballot.servers !== undefined) return undefined
  const decided = voters.filter((voter) => voter.ballot.servers !== undefined)
  const servers = (decided.find((voter) => voter.id === promise?.id) ?? decided[0])?.ballot.servers
  if (servers !== undefined) return { ballot: { round, servers }, reason: `the servers are ${addressesOf(servers)}` }
  if (promise !== undefined) return planRelease(election, promise)

  const candidates = candidatesOf(election)
  const isCandidate = (other: string) => candidates.some((voter) => voter.id === other)
  // A host that is bound to an absent proposer cannot promise again.
  const available = candidates.filter((voter) => !voter.ballot.promise || isCandidate(voter.ballot.promise.id))
  // The order of IDs is the same on every host, whatever order a discovery service reports.
  const leads = available.map((voter) => voter.id).toSorted()[0] === id
  if (proposal !== undefined) return planCommit(election, proposal, leads ? available : [])
  if (leads && available.length >= quorumOf(election)) {
    const hosts = [...available.filter((voter) => voter.id === id), ...available.filter((voter) => voter.id !== id)]
    const next = hosts.slice(0, quorumOf(election)).map(peerOf)
    return { ballot: { round: round + 1, proposal: next }, reason: `proposed a fleet to ${addressesOf(next)}` }
  }
  const proposer = candidates.find((voter) => voter.id !== id && voter.ballot.proposal?.some((host) => host.id === id))
  if (proposer === undefined || !isCandidate(id)) return undefined
  return {
    ballot: { round, promise: { ...peerOf(proposer), round: proposer.ballot.round } },
    reason: `accepted the proposal of ${proposer.address}`,
  }
}

function planRelease({ ballot, voters }: Election, promise: NonNullable<Ballot['promise']>): Vote | undefined {
  const theirs = voters.find(({ id }) => id === promise.id)?.ballot
  if (theirs === undefined || theirs.round < promise.round) return undefined
  if (theirs.round === promise.round && theirs.proposal !== undefined) return undefined
  return { ballot: { round: ballot.round }, reason: `${promise.address} withdrew its proposal` }
}

function planCommit(election: Election, proposal: readonly Peer[], available: readonly Voter[]): Vote | undefined {
  const { id, size, ballot, voters } = election
  const { round } = ballot
  const hasPromised = (host: Peer) =>
    voters.some(
      (voter) => voter.id === host.id && voter.ballot.promise?.id === id && voter.ballot.promise.round === round,
    )
  if (proposal.slice(1).every(hasPromised)) {
    const servers = proposal.slice(0, size)
    return {
      ballot: { round, servers },
      reason: `this host creates the fleet; the servers are ${addressesOf(servers)}`,
    }
  }
  if (proposal.every((host) => available.some((voter) => voter.id === host.id))) return undefined
  return { ballot: { round }, reason: 'withdrew the proposal, because the available hosts changed' }
}

const peerOf = ({ id, address }: Peer): Peer => ({ id, address })
const addressesOf = (peers: readonly Peer[]): string => peers.map(({ address }) => address).join(', ')
