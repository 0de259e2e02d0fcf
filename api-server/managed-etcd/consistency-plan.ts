/** Decides from the members' hashes whose data is damaged. Pure. */
import { hostOfMemberName } from '../../lib/domain/diagnosis/report.ts'
import type { Condition } from '../../lib/domain/server-api/control-plane.ts'
import { quorumSize } from '../../lib/domain/server-api/membership.ts'
import type { KeyspaceHash } from '../store/etcd/member-reader.ts'

export interface Sample {
  readonly name: string
  /** `incomplete`: the member has applied the whole log, yet lacks the revision. Undefined if it did not respond. */
  readonly data: KeyspaceHash | 'incomplete' | undefined
}

/** Member names. A voter that could not be compared is in no list. */
export interface Verdict {
  readonly voterCount: number
  /** A majority of all voters with the same data, or empty. */
  readonly intact: readonly string[]
  /** They differ from that majority. */
  readonly damaged: readonly string[]
  /** They differ from each other, and there is no majority. */
  readonly disputed: readonly string[]
}

/** The newest revision that a majority has reached, so that no damaged member chooses it alone. */
export function chooseRevision(revisions: readonly bigint[], voterCount: number): bigint | undefined {
  const newestFirst = revisions.toSorted((one, other) => Number(other - one))
  return newestFirst.slice(0, quorumSize(voterCount)).at(-1)
}

/** A hash covers the history since the last compaction, so it is comparable only with the same compaction. */
function relate({ data: one }: Sample, { data: other }: Sample): 'same' | 'different' | 'unknown' {
  if (one === undefined || other === undefined) return 'unknown'
  if (one === 'incomplete' || other === 'incomplete') return one === other ? 'unknown' : 'different'
  if (one.compactRevision !== other.compactRevision) return 'unknown'
  return one.hash === other.hash ? 'same' : 'different'
}

/** Takes one sample for each voter, all at the same revision. */
export function judge(samples: readonly Sample[]): Verdict {
  const voterCount = samples.length
  const namesOf = (relation: 'same' | 'different', sample: Sample): string[] =>
    samples.filter((other) => relate(sample, other) === relation).map(({ name }) => name)
  const reference = samples.find((sample) => namesOf('same', sample).length >= quorumSize(voterCount))
  if (reference !== undefined)
    return { voterCount, intact: namesOf('same', reference), damaged: namesOf('different', reference), disputed: [] }
  const disputed = samples.filter((sample) => namesOf('different', sample).length > 0).map(({ name }) => name)
  return { voterCount, intact: [], damaged: [], disputed }
}

/** The problem and its remedy. Undefined if no difference was found. */
export function describeDifference({ damaged, disputed, voterCount }: Verdict): string | undefined {
  if (damaged.length > 0 && voterCount === 1) return 'the data of the only etcd member is damaged: restore a backup'
  if (damaged.length > 0) {
    const commands = damaged.map((name) => `"flotilla machine add --server ${hostOfMemberName(name)}"`).join(' and ')
    return `the data of etcd member ${damaged.join(', ')} is damaged, because it differs from the majority's: run ${commands}; if its server does not stop by itself, first run "flotilla etcd remove MEMBER"`
  }
  if (disputed.length === 0) return undefined
  const remedy =
    disputed.length < voterCount
      ? 'start the other servers or, if they are lost, restore a backup'
      : 'restore a backup, or keep one member and replace each other one with "flotilla etcd remove MEMBER" and "flotilla machine add --server HOST"'
  return `the data of the etcd members ${disputed.join(', ')} differs, and no majority shows which is damaged: ${remedy}`
}

/** Undefined if nothing was compared. */
export function consistencyCondition(verdict: Verdict): Condition | undefined {
  const { intact, voterCount } = verdict
  const difference = describeDifference(verdict)
  if (difference !== undefined) return { type: 'Consistent', status: 'False', message: difference }
  if (intact.length < 2) return undefined
  const compared = intact.length === voterCount ? 'all members' : `the ${intact.length} members that were compared`
  return { type: 'Consistent', status: 'True', message: `${compared} have the same data` }
}
