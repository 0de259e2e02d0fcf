/**
 * Does the work of a pause while the application still runs. That leaves only the latest changes to write during the
 * pause, and measures how long it will take.
 */
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { checkRoom } from './scratch.ts'
import type { Stage } from './stage.ts'

/** Changes within these limits are copied in about the shortest pause. */
const FEW_CHANGES = { bytes: 32 * 1024 * 1024, files: 1_000 }
/** The first one copies whole files, and each further one the changes during the one before. */
const MAX_REHEARSALS = 4
/** Another rehearsal would not shorten the pause noticeably. */
const SHORT_MS = 250

/**
 * Returns the expected pause in milliseconds, or 0 if there is little to copy. It is the fastest rehearsal, so that one
 * stall does not get a backup refused.
 */
export async function rehearsePause(
  allStages: readonly Stage[],
  isCautious: boolean,
  signal: AbortSignal,
): Promise<number> {
  const stages = allStages.filter((stage) => stage.needsRehearsal)
  let fastestMs = Number.POSITIVE_INFINITY
  for (let round = 1; round <= MAX_REHEARSALS && fastestMs > SHORT_MS; round++) {
    const startMs = performance.now()
    const demands = await Promise.all(stages.map((stage) => stage.previewChanges(isCautious, signal)))
    if (hasFewChanges(stages)) return 0
    await checkRoom(demands)
    await forEachConcurrently(stages, stages.length, (stage) => stage.rehearseCopy(signal))
    fastestMs = Math.min(fastestMs, performance.now() - startMs)
    for (const stage of stages) await stage.endRehearsal(signal)
  }
  return fastestMs
}

function hasFewChanges(stages: readonly Stage[]): boolean {
  const files = stages.flatMap((stage) => stage.changedFiles)
  const bytes = files.reduce((sum, file) => sum + file.allocatedBytes, 0)
  return bytes <= FEW_CHANGES.bytes && files.length <= FEW_CHANGES.files
}
