/** Stores packages on hosts under their SHA-256 digest. The sender and the receiver of a copy both verify it. */
import { PassThrough } from 'node:stream'
import type { DebianPackage } from '../../os/debian-package.ts'
import { scaledTimeout } from '../../time/timeouts.ts'
import { errorMessage } from '../../util/errors.ts'
import { type HostName, LOCAL_HOST, type RunScript, type ScriptCall, scriptError } from './script.ts'

export type PackageRef = Pick<DebianPackage, 'sha256' | 'sizeBytes' | 'installedBytes'>

/** `refused`: the host cannot store the package, as with a full disk. `unavailable`: no source had an intact copy. */
export type StoreResult =
  | { readonly state: 'stored' }
  | { readonly state: 'refused' | 'unavailable'; readonly message: string }

export interface Transfer {
  readonly runScript: RunScript
  /** The destination. */
  readonly host: HostName
  readonly file: PackageRef
}

/** Exit statuses of upgrade-host.sh. */
export const EXIT_REFUSED = 3
const EXIT_NO_COPY = 4

const VERIFY_TIMEOUT_MS = 30_000
const TRANSFER_TIMEOUT_MS = 1_800_000
const STALL_TIMEOUT_MS = 60_000

export async function storePackage(transfer: Transfer, content: Buffer, signal: AbortSignal): Promise<StoreResult> {
  if (await isStored(transfer, signal)) return { state: 'stored' }
  return upload(transfer, [content], signal)
}

export async function copyPackage(
  transfer: Transfer,
  holders: readonly HostName[],
  signal: AbortSignal,
): Promise<StoreResult> {
  if (await isStored(transfer, signal)) return { state: 'stored' }
  const lines = ['no host could provide the package']
  for (const holder of holders.filter((name) => name !== transfer.host)) {
    const result = await relay(transfer, holder, signal)
    if (result.state !== 'unavailable') return result
    lines.push(`${holder === LOCAL_HOST ? 'this host' : holder}: ${result.message}`)
  }
  return { state: 'unavailable', message: lines.join('\n') }
}

async function isStored({ runScript, host, file }: Transfer, signal: AbortSignal): Promise<boolean> {
  const call = { args: ['verify', file.sha256], timeoutMs: scaledTimeout(VERIFY_TIMEOUT_MS) }
  const result = await runScript(host, call, signal)
  if (result.code !== 0 && result.code !== EXIT_NO_COPY) throw scriptError(result)
  return result.code === 0
}

async function upload(
  { runScript, host, file }: Transfer,
  input: NonNullable<ScriptCall['input']>,
  signal: AbortSignal,
): Promise<StoreResult> {
  const call = { args: ['store', file.sha256, file.sizeBytes], input, timeoutMs: TRANSFER_TIMEOUT_MS }
  const result = await runScript(host, call, signal)
  if (result.code === 0) return { state: 'stored' }
  const error = scriptError(result)
  if (result.code === EXIT_REFUSED) return { state: 'refused', message: error.message }
  if (result.code === EXIT_NO_COPY) return { state: 'unavailable', message: error.message }
  throw error
}

/** Streams the holder's copy through this process. The destination sets the pace, so only a few chunks are buffered. */
async function relay(transfer: Transfer, holder: HostName, signal: AbortSignal): Promise<StoreResult> {
  signal.throwIfAborted()
  const pipe = new PassThrough()
  const bothSides = new AbortController()
  const stop = (): void => bothSides.abort()
  signal.addEventListener('abort', stop)
  // A host that loses power does not close its connection.
  const stallTimer = setTimeout(stop, scaledTimeout(STALL_TIMEOUT_MS))
  const forward = (chunk: Buffer): Promise<void> => {
    stallTimer.refresh()
    return new Promise((resolve) => pipe.write(chunk, () => resolve()))
  }

  let holderFailure: string | undefined
  const download = async (): Promise<void> => {
    const call = { args: ['send', transfer.file.sha256], stdout: forward, timeoutMs: TRANSFER_TIMEOUT_MS }
    try {
      const result = await transfer.runScript(holder, call, bothSides.signal)
      if (result.code !== 0) throw scriptError(result)
    } catch (error) {
      holderFailure = errorMessage(error)
    }
    pipe.end()
  }

  pipe.on('error', () => {}) // the destination stopped reading, and its exit status says why
  const downloading = download()
  try {
    const result = await upload(transfer, pipe, bothSides.signal)
    return result.state === 'unavailable' ? { ...result, message: holderFailure ?? result.message } : result
  } catch (error) {
    signal.throwIfAborted()
    if (!bothSides.signal.aborted) throw error
    return { state: 'unavailable', message: 'the transfer stalled' }
  } finally {
    clearTimeout(stallTimer)
    signal.removeEventListener('abort', stop)
    stop()
    await downloading
  }
}
