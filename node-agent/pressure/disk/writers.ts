/** Decides which workload has caused a disk's loss. */
import { run } from '../../../lib/os/command.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { fieldOf } from '../../stats/cgroups.ts'
import { unitNameOf } from '../../units/bound-units.ts'
import { keyOfSubject, type Subject } from '../subjects.ts'
import type { Location } from './locations.ts'
import { isExplained, type Loss } from './policy.ts'

/** A workload that may be stopped. */
export interface Suspect {
  readonly subject: Subject
  /** Empty unless it is running. */
  readonly listPids: () => number[]
}

export interface Writer extends Suspect {
  /** The one that grew the most. */
  readonly location: Location
}

const JOURNAL_ENTRIES = 1_000

/** `journalUnit` is the systemd unit that is charged for the journal. */
export function chooseWriter(
  { amount, growth }: Loss,
  locations: readonly Location[],
  suspects: readonly Suspect[],
  journalUnit: string | undefined,
): Writer | undefined {
  const growthOf = ({ key }: Location): number => growth.get(key) ?? 0
  const grown = locations.filter(growthOf).sort((a, b) => growthOf(b) - growthOf(a))
  const charged = new Map<string, number>()
  const writers = suspects.flatMap((suspect) => {
    const { subject } = suspect
    const isOwn = (location: Location): boolean =>
      location.subject
        ? keyOfSubject(location.subject) === keyOfSubject(subject)
        : 'unit' in subject && unitNameOf(subject.unit) === journalUnit
    const own = grown.filter(isOwn)
    const [location] = own
    if (location === undefined) return []
    const distinct = new Map(own.map((each) => [each.key, growthOf(each)]))
    for (const [key, each] of distinct) charged.set(key, each)
    return { ...suspect, location, total: [...distinct.values()].reduce((sum, each) => sum + each, 0) }
  })
  if (!isExplained(amount, charged.values())) return undefined
  const [largest] = writers.sort((a, b) => b.total - a.total)
  const sharing = writers.filter(({ location }) => location.key === largest?.location.key)
  return sharing.length > 1 ? findBusiest(sharing) : largest
}

/** A directory does not show which of its users has written to it, but their processes' counters give a hint. */
function findBusiest(writers: readonly Writer[]): Writer | undefined {
  const readWritten = (pid: number): number => {
    const counters = readTextOrEmpty(`/proc/${pid}/io`)
    return fieldOf(counters, 'write_bytes:') || (fieldOf(counters, 'wchar:') ?? 0)
  }
  const counted = writers.map((writer) => ({
    writer,
    bytes: writer.listPids().reduce((sum, pid) => sum + readWritten(pid), 0),
  }))
  return counted.sort((a, b) => b.bytes - a.bytes)[0]?.writer
}

/** The systemd unit that has logged most of the journal's latest entries, if one has. */
export async function findJournalWriter(signal: AbortSignal): Promise<string | undefined> {
  const args = ['--system', `--lines=${JOURNAL_ENTRIES}`, '--output=cat', '--output-fields=_SYSTEMD_UNIT']
  const { stdout } = await run('journalctl', args, { signal })
  const counts = new Map<string, number>()
  for (const name of stdout.split('\n')) counts.set(name, (counts.get(name) ?? 0) + 1)
  return [...counts].find(([, count]) => count > JOURNAL_ENTRIES / 2)?.[0]
}
