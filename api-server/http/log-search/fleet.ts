/** Searches all machines, because nothing records where a deleted pod ran, and merges their lines by time. */
import type { Machine } from '../../../crds/machine/machine.ts'
import type { ContainerLine } from '../../../lib/domain/logs/api.ts'
import { mergeByTime } from '../../../lib/domain/logs/merge.ts'
import { type FoundLine, type MachineSearch, searchMachine } from './machine.ts'

/** The total length of the messages in a tail, which is buffered. */
const MAX_TAIL_LENGTH = 4 * 1024 * 1024

export async function* searchFleet(
  machines: readonly Readonly<Machine>[],
  tail: number | undefined,
  search: MachineSearch,
): AsyncGenerator<ContainerLine> {
  const merged = mergeByTime(machines.map((machine) => searchMachine(machine, search)))
  if (tail !== undefined) yield* await readTail(merged, tail, search)
  else for await (const batch of merged) for (const { record } of batch) yield record
}

async function readTail(
  batches: AsyncIterable<readonly FoundLine[]>,
  count: number,
  { onWarning }: MachineSearch,
): Promise<ContainerLine[]> {
  const kept: ContainerLine[] = []
  let length = 0
  let dropped: ContainerLine | undefined
  for await (const batch of batches) {
    for (const { record } of batch) {
      kept.push(record)
      length += record.message.length
    }
    while (kept.length > count || length > MAX_TAIL_LENGTH) {
      dropped = kept.shift()
      length -= dropped?.message.length ?? 0
    }
  }
  if (dropped && kept.length < count) {
    const message = `the lines are so long that only the newest ${kept.length} are shown`
    onWarning({ type: 'Incomplete', machine: dropped.machine, message })
  }
  return kept
}
