/** Sends the files of a claim to a client as a tar archive. Like those of a backup, they are from one instant. */

import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { describeTarFailure, startTar } from '../../lib/archive/tar-process.ts'
import { CONSISTENT_RECORD, CREATE_FLAGS } from '../../lib/archive/volume-archive.ts'
import {
  type ExportRequest,
  MAX_EXPORT_PAUSE_SECONDS,
  parseExportQuery,
} from '../../lib/domain/agent-api/volume-streams.ts'
import { countRelayedBytes } from '../../lib/http/relayed-buffers.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { formatBytes } from '../../lib/util/quantities.ts'
import { withoutAttributeWrites } from '../data-copies/counters.ts'
import { directoryBytes } from '../pods/pressure/usage.ts'
import { type OutputSession, serveOutput } from '../server/channels.ts'
import { refuseUpgrade } from '../server/reply.ts'
import { retryOnce } from './frozen.ts'
import { OutsideWriteError, withPause } from './pause.ts'
import { PauseLimitError } from './pause-limit.ts'
import { rehearsePause } from './staging/rehearse.ts'
import { checkRoom, type Scratch, withScratch } from './staging/scratch.ts'
import { Stage } from './staging/stage.ts'
import { findClaimTarget, type Host, type Target } from './target.ts'
import { findChange, survey, syncFileSystems, syncForFirstPass, TICK_MS, WALK_TIMEOUT_MS } from './walk.ts'

interface Export extends OutputSession {
  readonly request: ExportRequest
  readonly host: Host
  readonly target: Target
  readonly directory: string
}

/** GNU tar's exit status if files have changed or vanished while it read them. */
const FILES_CHANGED = 1
const CONSISTENT_FLAG = `--pax-option=globexthdr.name=pax_global_header,${CONSISTENT_RECORD}`
const ALTERNATIVES = 'stop the application first, or pass --allow-live for a copy that may be inconsistent'

/** Handles `VOLUME_EXPORT_PATH`. Settles when the session ends. */
export async function serveExport(incoming: IncomingMessage, socket: Duplex, head: Buffer, host: Host): Promise<void> {
  const request = parseExportQuery(new URL(incoming.url ?? '', 'https://agent').searchParams)
  if (request === undefined) return refuseUpgrade(socket, 400, 'the request does not name a valid volume')
  await serveOutput(incoming, socket, head, async (session) => {
    const target = await findClaimTarget(request, host, session.signal)
    const [directory = ''] = target.directories
    await exportVolume({ ...session, request, host, target, directory })
    await target.checkNotReplaced()
  })
}

async function exportVolume(job: Export): Promise<void> {
  const { request, host, target, directory, note, signal } = job
  const { entries, mountPoints } = await survey([directory], signal)
  const bytes = await directoryBytes(directory, signal, WALK_TIMEOUT_MS)
  await note(`exporting about ${formatBytes(bytes)} from ${host.name}`)
  for (const path of mountPoints) await note(`warning: ${JSON.stringify(path)} is another file system and is left out`)

  const { probeTargets: containers } = await target.findWriters()
  if (request.allowLive || containers.length === 0) return await withoutAttributeWrites(() => sendInPlace(job))
  const scratchOptions = { directories: [directory], entries, dataDir: host.dataDir, signal }
  let isCopied = false
  try {
    await retryOnce((isCautious) =>
      withScratch(scratchOptions, async (scratches, whileRoom) => {
        for (const scratch of scratches) {
          await checkRoom([{ scratch, bytes: scratch.cloning === 'direct' ? 0 : bytes, inodes: entries }])
          const tree = await copyAtOneInstant({ ...job, signal: whileRoom }, scratch, isCautious)
          isCopied = true
          await sendTree({ ...job, signal: whileRoom }, tree)
        }
      }),
    )
  } catch (error) {
    throw isCopied ? error : new Error(`${explainCopyFailure(error)}, ${ALTERNATIVES}`)
  }
}

/** Without a pause, the result is consistent only if nothing has changed meanwhile. */
async function sendInPlace(job: Export): Promise<void> {
  const { request, directory, note, signal } = job
  // A write through mmap updates the timestamps only if its page was clean.
  await syncFileSystems([directory], signal)
  const startMs = Date.now() + 1
  await delay(TICK_MS) // from now on, a write gets a ctime after `startMs`
  const hasSeenChange = await sendTree(job, directory)
  const changed = (await findChange([directory], startMs, signal)) ?? (hasSeenChange ? directory : undefined)
  if (changed !== undefined && !request.allowLive)
    throw new Error(`${JSON.stringify(changed)} changed during the export; try again, ${ALTERNATIVES}`)
  if (changed !== undefined) await note('warning: files changed while they were read, so the export is not consistent')
  else if (request.allowLive) await note('warning: the application was not paused, so the export may be inconsistent')
}

/** Copies the files while the application runs, and the changed ones again during a pause. Returns the copy's path. */
async function copyAtOneInstant(job: Export, scratch: Scratch, isCautious: boolean): Promise<string> {
  const { request, host, target, directory, note, signal } = job
  const stage = new Stage(scratch)
  await note(`making a consistent copy on ${host.name}`)
  await stage.listBaseline(await syncForFirstPass([directory], signal), signal)
  await stage.copyBaseline(signal)
  const expectedMs = await rehearsePause([stage], isCautious, signal)
  const members = [{ target, policy: { maxPauseSeconds: request.maxPauseSeconds } }]
  const { pauseSeconds } = await withPause({ members, host, expectedMs, signal }, async (begin, limit) => {
    await begin()
    await checkRoom([await stage.findChanges(isCautious, limit)])
    await stage.copyChanges(limit)
  })
  await note(`the application was paused for ${pauseSeconds.toFixed(1)} s`)
  await stage.addPlaceholders(signal)
  await stage.complete(signal)
  return stage.tree
}

/** The messages of a backup's errors refer to its policy. */
function explainCopyFailure(error: unknown): string {
  if (error instanceof PauseLimitError) {
    const { problem, suggestedSeconds } = error
    if (suggestedSeconds === undefined) return `${problem}; raise --max-pause`
    if (suggestedSeconds > MAX_EXPORT_PAUSE_SECONDS) return `${problem}; keep the volume on XFS or btrfs`
    return `${problem}; raise --max-pause to ${suggestedSeconds}s`
  }
  if (error instanceof OutsideWriteError)
    return `a process outside the application has changed ${JSON.stringify(error.path)}; stop that process`
  return `cannot make a consistent copy: ${errorMessage(error)}; correct that`
}

/** Resolves with true if tar has seen a file change. */
async function sendTree({ request, write, signal }: Export, tree: string): Promise<boolean> {
  const flags = [...CREATE_FLAGS, '--one-file-system', '--blocking-factor=128', '--warning=no-file-changed']
  const marker = request.allowLive ? [] : [CONSISTENT_FLAG]
  const tar = startTar(['tar', ...flags, '--warning=no-file-removed', ...marker, '.'], { cwd: tree, signal })
  tar.stdin.end()
  try {
    for await (const chunk of tar.stdout as AsyncIterable<Buffer>) {
      countRelayedBytes(chunk.length)
      await write(chunk)
    }
  } finally {
    await tar.ended
    signal.throwIfAborted()
  }
  const result = await tar.ended
  if (result.code !== 0 && result.code !== FILES_CHANGED)
    throw new Error(`cannot read the volume: ${describeTarFailure(result)}`)
  return result.code === FILES_CHANGED
}
