/** Takes backups with the agent's code, without a fleet. */
import { randomUUID } from 'node:crypto'
import { type BackupStatus, sourceFor, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { Repository } from '../../../lib/domain/restic/repository.ts'
import type { Job, Member } from '../../../node-agent/backups/job.ts'
import { takeBackups } from '../../../node-agent/backups/take.ts'
import type { Target } from '../../../node-agent/backups/target.ts'
import { tempDir } from '../temp-dir.ts'

export interface JobOptions extends Pick<Member, 'baseline' | 'replacedTime'> {
  readonly dataDir?: string
  readonly freezerFiles?: readonly string[]
  readonly policy?: Member['policy']
  /** Runs just before each pause. */
  readonly beforePause?: () => unknown
  readonly onProgress?: Job['onProgress']
}

export const JOB_SOURCE = sourceFor({ namespace: 'shop', name: 'data' })

export async function backUpDirectory(
  repository: Repository,
  directory: string,
  {
    dataDir = tempDir(),
    freezerFiles = [],
    policy = {},
    beforePause,
    onProgress = () => {},
    ...comparison
  }: JobOptions = {},
): Promise<BackupStatus> {
  const target: Target = {
    directories: [directory],
    series: 'series',
    checkNotReplaced: async () => {},
    dump: async () => {},
    findWriters: async () => {
      await beforePause?.()
      return { freezerFiles, probeTargets: [], maxPauseMs: Number.POSITIVE_INFINITY }
    },
  }
  const [status = {}] = await takeBackups({
    host: { name: 'm1', dataDir, driver: { kind: 'process' } },
    repository,
    setID: randomUUID(),
    members: [
      { name: JOB_SOURCE.name, target, policy, tags: { source: sourceKey(JOB_SOURCE) }, warnings: [], ...comparison },
    ],
    onSnapshot() {},
    onProgress,
    signal: new AbortController().signal,
  })
  return status
}
