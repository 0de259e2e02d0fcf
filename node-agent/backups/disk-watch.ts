/** Fails a backup whose disk hangs, because the machine's other backups wait for it. */
import { statfs } from 'node:fs/promises'
import { abandonAfterAbort } from '../../lib/async/abandon.ts'
import { childController } from '../../lib/async/abort.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { createHangGuard } from '../hang-guard.ts'

const POLL_MS = 30_000
/** A flush can take minutes on a disk that is only busy. */
const HUNG_MS = 300_000

const guardProbe = createHangGuard(HUNG_MS)

/** Aborts `work` if one of the directories stops responding, and rejects even if `work` cannot stop. */
export async function withDiskWatch<T>(
  directories: readonly string[],
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const stop = childController(signal)
  const watch = async (): Promise<void> => {
    while (await sleep(systemClock, POLL_MS, stop.signal))
      for (const directory of directories) await guardProbe(directory, () => probe(directory))
  }
  watch().catch((error: unknown) => stop.abort(error))
  try {
    return await abandonAfterAbort(work(stop.signal), stop.signal)
  } finally {
    stop.abort()
  }
}

/** `statfs` reaches a file server, and the flush reaches a local disk. An error is also a response. */
async function probe(directory: string): Promise<void> {
  await statfs(directory).catch(() => undefined)
  await syncDirectory(directory).catch(() => undefined)
}
