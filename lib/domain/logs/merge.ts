/** Merges logs by time. Each log keeps its own order, regardless of clock skew. */

interface Timed {
  readonly timestampUs: number
}

interface Head<T> {
  readonly rest: AsyncIterator<readonly T[]>
  batch: readonly T[]
  at: number
}

/** Merges finite logs, buffering at most one batch of each. */
export async function* mergeByTime<T extends Timed>(
  logs: readonly AsyncIterable<readonly T[]>[],
): AsyncGenerator<readonly T[]> {
  const opening = logs.map(async (log) => await openHead(log[Symbol.asyncIterator]()))
  const heads = (await Promise.all(opening)).filter((head) => head !== undefined)
  try {
    while (heads.length > 0) {
      const [first, untilUs] = earliest(heads)
      const { batch, at } = first
      let end = at + 1
      while (end < batch.length && timeOf(batch, end) <= untilUs) end++
      yield batch.slice(at, end)
      first.at = end
      if (end === batch.length && !(await advance(first))) heads.splice(heads.indexOf(first), 1)
    }
  } finally {
    await Promise.all(heads.map(({ rest }) => rest.return?.()))
  }
}

async function openHead<T>(rest: AsyncIterator<readonly T[]>): Promise<Head<T> | undefined> {
  const head: Head<T> = { rest, batch: [], at: 0 }
  return (await advance(head)) ? head : undefined
}

async function advance<T>(head: Head<T>): Promise<boolean> {
  do {
    const { value, done } = await head.rest.next()
    if (done) return false
    Object.assign(head, { batch: value, at: 0 })
  } while (head.batch.length === 0)
  return true
}

/** The log with the earliest line, and the timestamp of the next line in any other log. */
function earliest<T extends Timed>(heads: readonly Head<T>[]): [Head<T>, number] {
  let first = heads[0] as Head<T>
  let untilUs = Number.POSITIVE_INFINITY
  for (const head of heads.slice(1)) {
    const time = timeOf(head.batch, head.at)
    if (time < timeOf(first.batch, first.at)) {
      untilUs = Math.min(untilUs, timeOf(first.batch, first.at))
      first = head
    } else untilUs = Math.min(untilUs, time)
  }
  return [first, untilUs]
}

function timeOf(batch: readonly Timed[], at: number): number {
  return batch[at]?.timestampUs ?? 0
}
