/** Compares the data of the voting members with etcd's HashKV. Changes nothing. */
import { isDeepStrictEqual } from 'node:util'
import type { Member } from '../store/etcd/cluster.ts'
import type { EtcdTls } from '../store/etcd/endpoint.ts'
import { createMemberReader, type MemberReader } from '../store/etcd/member-reader.ts'
import { chooseRevision, describeDifference, judge, type Sample, type Verdict } from './consistency-plan.ts'

export interface Comparison extends Verdict {
  /** How long the slowest member took to hash its data. */
  readonly hashMs: number
}

interface Voter {
  readonly name: string
  /** Undefined if the member has never started. */
  readonly reader: MemberReader | undefined
}

export const NOT_COMPARED: Comparison = { voterCount: 0, intact: [], damaged: [], disputed: [], hashMs: 0 }
const MAX_ROUNDS = 4

/** Reports a difference only if two consecutive rounds find the same one. */
export async function compareMembers(
  members: readonly Member[],
  tls: EtcdTls,
  signal: AbortSignal,
): Promise<Comparison> {
  const voting = members.filter(({ isLearner }) => !isLearner)
  if (voting.length === 1) return { ...NOT_COMPARED, voterCount: 1, intact: voting.map(({ name }) => name) }
  const voters = voting.map(
    ({ name, clientURLs: [url] }): Voter => ({ name, reader: url ? createMemberReader(url, tls, signal) : undefined }),
  )
  try {
    let previous: Verdict | undefined
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const { hashMs, ...verdict } = await compareOnce(voters)
      if (describeDifference(verdict) === undefined || isDeepStrictEqual(verdict, previous))
        return { ...verdict, hashMs }
      previous = verdict
    }
    return NOT_COMPARED
  } finally {
    for (const { reader } of voters) reader?.close()
  }
}

async function compareOnce(voters: readonly Voter[]): Promise<Comparison> {
  const revisions = await Promise.all(voters.map(({ reader }) => reader?.readRevision()))
  const reported = revisions.filter((each) => each !== undefined)
  const revision = chooseRevision(reported, voters.length)
  if (revision === undefined) return NOT_COMPARED
  const startMs = performance.now()
  const samples = await Promise.all(
    voters.map(async ({ name, reader }, index): Promise<Sample> => {
      const isResponding = reader !== undefined && revisions[index] !== undefined
      return { name, data: isResponding ? await readData(reader, revision) : undefined }
    }),
  )
  return { ...judge(samples), hashMs: performance.now() - startMs }
}

async function readData(reader: MemberReader, revision: bigint): Promise<Sample['data']> {
  // This read starts after `revision` was committed, so lag cannot explain a lower result.
  const current = await reader.readRevision()
  if (current === undefined) return undefined
  if (current < revision) return 'incomplete'
  // If the request names the revision of the last compaction, etcd 3.4 rejects it, and 3.5 returns a cached hash.
  const newest = current === revision ? await reader.readHash() : undefined
  return newest?.revision === revision ? newest : reader.readHash(revision)
}
