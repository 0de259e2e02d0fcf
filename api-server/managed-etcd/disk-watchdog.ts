/**
 * Detects that the local member has stalled because of its disk. The disk is tested only while the member fails to
 * serve and a majority serves without it, so an idle server writes nothing, and a fault on all servers stops none.
 */
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { runLoop } from '../../lib/controller/loop.ts'
import { quorumSize } from '../../lib/domain/server-api/membership.ts'
import { classifyDiskError } from '../../lib/os/disk-errors.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { EtcdTls } from '../store/etcd/endpoint.ts'
import { createMemberReader } from '../store/etcd/member-reader.ts'

interface WatchdogDeps {
  /** etcd's data directory. */
  readonly directory: string
  readonly ownUrl: string
  /** The client URLs of all voters. */
  readonly urls: () => readonly string[]
  readonly tls: EtcdTls
  readonly onFailure: (error: Error) => void
}

const POLL_MS = 5_000
const HUNG_AFTER_MS = 15_000
const MIN_VOTERS = 3
/** A full disk is not listed: the server must keep running to report it. */
const FAULTS = { ReadOnly: 'is read-only', IOError: 'fails with I/O errors' }

/** Resolves when `signal` aborts, or after a failure. */
export async function runDiskWatchdog(deps: WatchdogDeps, signal: AbortSignal): Promise<void> {
  const { directory, ownUrl, urls, tls, onFailure } = deps
  const own = createMemberReader(ownUrl, tls, signal)
  const isStalledAlone = async (): Promise<boolean> =>
    urls().length >= MIN_VOTERS && (await own.readRevision()) === undefined && (await othersHaveQuorum(deps, signal))
  let hasFailed = false
  const sync = async (): Promise<Result> => {
    if (!(await isStalledAlone())) return DONE
    const fault = await findDiskFault(directory, signal)
    if (fault === undefined || !(await isStalledAlone())) return DONE
    hasFailed = true
    const remedy = 'check "journalctl -k" on its host, repair the disk and reboot'
    onFailure(new Error(`the disk of ${directory} ${fault}, so this server stops: ${remedy}`))
    return DONE
  }
  await runLoop({ sync, resyncMs: POLL_MS, initialDelayMs: POLL_MS, until: () => hasFailed }, signal).finally(own.close)
}

async function othersHaveQuorum({ ownUrl, urls, tls }: WatchdogDeps, signal: AbortSignal): Promise<boolean> {
  const voters = urls()
  const readers = voters.filter((url) => url !== ownUrl).map((url) => createMemberReader(url, tls, signal))
  const revisions = await Promise.all(readers.map((reader) => reader.readRevision().finally(reader.close)))
  return revisions.filter((revision) => revision !== undefined).length >= quorumSize(voters.length)
}

function findDiskFault(directory: string, signal: AbortSignal): Promise<string | undefined> {
  const timeoutMs = scaledTimeout(HUNG_AFTER_MS)
  const hung = `has not completed a write for ${Math.round(timeoutMs / 1_000)} s`
  return withDeadline(signal, timeoutMs, () => tryWrite(join(directory, 'disk-probe'))).catch(() => hung)
}

async function tryWrite(file: string): Promise<string | undefined> {
  try {
    await writeFile(file, 'probe\n', { flush: true })
    await rm(file)
    return undefined
  } catch (error) {
    const reason = classifyDiskError(error)
    return reason && FAULTS[reason]
  }
}
