/** Uploads a volume while its application runs, so that the pause has to cover only the files that change meanwhile. */
import type { Job, Member } from './job.ts'
import { openPass, type Pass } from './pass.ts'
import { syncForFirstPass, touchChanged } from './walk.ts'

export interface FirstPass {
  readonly snapshotID: string
  /** The snapshot has the content of every file that has neither changed nor moved since this time. */
  readonly startMs: number
  readonly endMs: number
  readonly uploadMs: number
}

interface Options extends Pick<Pass, 'isUrgent'> {
  /** Runs before each pass reads the files. */
  readonly onStart?: (startMs: number) => Promise<void>
}

/** Much can change during a longer pass, so a second one follows. */
const LONG_PASS_MS = 60_000

export async function runFirstPass(
  job: Job,
  member: Member,
  { onStart, isUrgent = false }: Options,
): Promise<FirstPass> {
  const { directories } = member.target
  const runOnce = async (): Promise<FirstPass> => {
    const opened = openPass(job, member, { kind: 'FirstPass', step: 'copying', isUrgent })
    let startMs: number | undefined
    try {
      startMs = await syncForFirstPass(directories, job.signal)
      await onStart?.(startMs)
      const { snapshotID, uploadMs } = await opened.run()
      return { snapshotID, startMs, endMs: Date.now(), uploadMs }
    } finally {
      await opened.close()
      if (startMs !== undefined) await touchChanged(directories, startMs)
    }
  }
  const pass = await runOnce()
  return pass.endMs - pass.startMs > LONG_PASS_MS ? await runOnce() : pass
}
