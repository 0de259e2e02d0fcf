/** Runs `restic backup` once, and reads its result. */
import { lstat } from 'node:fs/promises'
import * as z from 'zod'
import { resticCacheDir } from '../../lib/domain/restic/cache.ts'
import { ResticError, type ResticOptions, restic } from '../../lib/domain/restic/run.ts'
import { DUMP_FILE, FIRST_PASS, SNAPSHOT_ID_LENGTH, tagOptions } from '../../lib/domain/restic/snapshots.ts'
import { ignoreErrno } from '../../lib/util/errors.ts'
import type { Job, Member } from './job.ts'

export interface Pass extends Pick<ResticOptions, 'onOpen' | 'feed' | 'wrapper'> {
  /** `FirstPass` and `Placeholders` only serve as parents, and are never restored. */
  readonly kind: 'FirstPass' | 'Placeholders' | 'Freeze' | 'Live' | 'Dump'
  /** For progress reports. */
  readonly step: string
  readonly args?: readonly string[]
  /** If true, restic has normal priority, because the application waits for it. */
  readonly isUrgent?: boolean
}

export interface PassResult {
  readonly snapshotID: string
  readonly totalBytes: number
  /** Files whose content was taken from the parent snapshot. */
  readonly unreadFiles: number
  readonly readFiles: number
}

/** A restic process that opens the repository, but reads no file before `run`. */
export interface OpenPass {
  /** `uploadMs` excludes the time to open the repository. */
  run(): Promise<PassResult & { readonly uploadMs: number }>
  /** Must always be called. Waits for restic to exit, which saves no snapshot unless `run` came first. */
  close(): Promise<void>
}

const Message = z.object({
  message_type: z.string(),
  item: z.string().default('/'),
  snapshot_id: z.string().optional(),
  bytes_done: z.number().default(0),
  total_bytes_processed: z.number().default(0),
  files_new: z.number().default(0),
  files_changed: z.number().default(0),
  files_unmodified: z.number().default(0),
})

/** Without a parent, restic reads every file instead of choosing one. */
export function parentOptions(parentID: string | undefined): string[] {
  return parentID === undefined ? ['--force'] : ['--parent', parentID]
}

export function runPass(job: Job, member: Member, pass: Pass): Promise<PassResult> {
  job.onProgress(pass.step)
  return runRestic(job, member, pass)
}

/** restic needs more than half a second to derive its key and lock the repository. The caller can use that time. */
export function openPass(job: Job, member: Member, pass: Omit<Pass, 'onOpen'>): OpenPass {
  let decide: (shouldRun: boolean) => void
  const decision = new Promise<boolean>((resolve) => {
    decide = resolve
  })
  let startMs = 0
  const onOpen = async (): Promise<void> => {
    if (!(await decision)) throw new Error('the pass was canceled')
    startMs = performance.now()
  }
  const result = runRestic(job, member, { ...pass, onOpen })
  const exited = Promise.allSettled([result])
  return {
    run: async () => {
      job.onProgress(pass.step)
      decide(true)
      return { ...(await result), uploadMs: performance.now() - startMs }
    },
    close: async () => {
      decide(false)
      await exited
    },
  }
}

async function runRestic(job: Job, member: Member, pass: Pass): Promise<PassResult> {
  const { host, signal } = job
  const { kind, step, args = [], isUrgent, ...options } = pass
  let result: PassResult | undefined
  // The checks are chained, so that a hung disk occupies only one thread.
  let hasLostFile = Promise.resolve(false)
  const onLine = (line: string): void => {
    const message = parseMessage(line)
    if (message?.message_type === 'status')
      job.onProgress(`${step}: ${Math.floor(message.bytes_done / 2 ** 20)} MiB read`)
    if (message?.message_type === 'error')
      hasLostFile = hasLostFile.then(async (isLost) => isLost || !(await hasVanished(message.item)))
    if (message?.snapshot_id === undefined) return
    result = {
      snapshotID: message.snapshot_id.slice(0, SNAPSHOT_ID_LENGTH),
      totalBytes: message.total_bytes_processed,
      unreadFiles: message.files_unmodified,
      readFiles: message.files_new + message.files_changed,
    }
    if (kind !== 'FirstPass' && kind !== 'Placeholders') job.onSnapshot(member, result.snapshotID)
  }
  const input =
    kind === 'Dump' ? ['--stdin', '--stdin-filename', DUMP_FILE] : ['--one-file-system', ...member.target.directories]
  const command = ['backup', '--json', ...labelOptions(job, member, kind), ...args, ...input]
  const cacheDir = resticCacheDir(host.dataDir)
  try {
    await restic(job.repository, command, { ...options, cacheDir, isBackground: !isUrgent, onLine, signal })
  } catch (error) {
    // A running application deletes files between restic's listing and reading them.
    if (!(result && error instanceof ResticError)) throw error
    const isExpected = kind === 'FirstPass' || (kind === 'Live' && !(await hasLostFile))
    if (!isExpected) throw error
  }
  if (result === undefined) throw new Error('restic did not confirm a snapshot; retry the backup')
  return result
}

function labelOptions({ host, setID }: Job, { tags, target }: Member, kind: Pass['kind']): string[] {
  const { source } = tags
  const { series } = target
  // restic chooses a parent by host and paths. It must be a first pass, because a staged copy has other inodes.
  if (kind === 'FirstPass')
    return ['--host', `${host.name}.first-pass`, ...tagOptions({ source, series, method: FIRST_PASS })]
  // Retention keeps a first pass only if it has a series.
  if (kind === 'Placeholders') return ['--host', host.name, ...tagOptions({ source, method: FIRST_PASS })]
  return ['--host', host.name, ...tagOptions({ ...tags, series, set: setID, method: kind })]
}

function parseMessage(line: string): z.output<typeof Message> | undefined {
  try {
    return Message.parse(JSON.parse(line.slice(line.indexOf('{'))))
  } catch {
    return undefined // restic also prints plain text
  }
}

async function hasVanished(path: string): Promise<boolean> {
  try {
    return (await lstat(path).catch(ignoreErrno('ENOENT', 'ENOTDIR'))) === undefined
  } catch {
    return false
  }
}
