/** Detects that the host has crashed: the previous boot ended while the agent was running. */
import { mkdir, readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Logger } from 'pino'
import * as z from 'zod'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { HOST_CRASHED, REPEATED_CRASHES, UNCLEAN_SHUTDOWN } from '../../lib/domain/machines/host-crash.ts'
import type { MachineWarning } from '../../lib/domain/machines/warnings.ts'
import { readBootID, readBootTimeMs } from '../../lib/os/boot.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { aborted } from '../../lib/time/clock.ts'
import { formatTime } from '../../lib/time/format.ts'

const BootRecord = z.object({
  /** The boot in which the agent runs. Absent once it has stopped in an orderly way. */
  bootID: z.string().optional(),
  /** When the host came back from each recent crash, oldest first. */
  crashesMs: z.array(z.number()),
})
type BootRecord = z.output<typeof BootRecord>

interface Options {
  readonly dataDir: string
  readonly log: Logger
  /** Called once, with the recent crashes. */
  readonly onState: (crashesMs: readonly number[]) => void
}

/** How the previous boot ended. */
export interface Shutdown {
  readonly isCrash: boolean
  readonly atMs?: number | undefined
}

/** Two processes compute slightly different times for the same boot. */
const BOOT_TIME_TOLERANCE_MS = 2_000
const NOTICE_MS = 24 * 3_600_000
const PROBLEM_MS = 3_600_000
const MIN_REPEATED = 3
const MAX_RECORDED = 100

export function crashDetector({ dataDir, log, onState }: Options): Runnable {
  const path = locateRecord(dataDir)
  const save = (record: BootRecord): Promise<void> =>
    writeRecord(path, record).catch((err: unknown) => log.warn({ err }, 'failed to record the boot'))
  const start = async (signal: AbortSignal): Promise<void> => {
    const previous = await readRecord(path)
    const bootID = readBootID()
    const hasCrashed = previous.bootID !== undefined && previous.bootID !== bootID
    if (hasCrashed) log.warn('the host restarted without shutting down')
    const crashesMs = [...previous.crashesMs, ...(hasCrashed ? [readBootTimeMs()] : [])].slice(-MAX_RECORDED)
    onState(crashesMs)
    await save({ bootID, crashesMs })
    await aborted(signal)
    await save({ crashesMs })
  }
  return { name: 'crash detector', start }
}

export async function readShutdown(dataDir: string): Promise<Shutdown> {
  const path = locateRecord(dataDir)
  const { bootID, crashesMs } = await readRecord(path)
  const isAlreadyCounted = crashesMs.some((atMs) => Math.abs(atMs - readBootTimeMs()) < BOOT_TIME_TOLERANCE_MS)
  if (isAlreadyCounted || (bootID !== undefined && bootID !== readBootID())) return { isCrash: true }
  // The agent wrote the record when it stopped.
  const stats = await stat(path).catch(() => undefined)
  return { isCrash: false, atMs: stats?.mtimeMs }
}

export function describeCrashes(crashesMs: readonly number[], nowMs: number): MachineWarning | undefined {
  const recent = crashesMs.filter((atMs) => nowMs - atMs < NOTICE_MS)
  const lastMs = recent.at(-1)
  if (lastMs === undefined) return undefined
  const isRepeated = recent.length >= MIN_REPEATED && nowMs - lastMs < PROBLEM_MS
  const frequency = recent.length > 1 ? ` ${recent.length} times within a day` : ''
  const message =
    `the host crashed or lost its power or disk${frequency}, and booted again at ${formatTime(new Date(lastMs))}; ` +
    'on the host, "journalctl -b -1 -e" shows the end of the previous boot'
  return { type: HOST_CRASHED, reason: isRepeated ? REPEATED_CRASHES : UNCLEAN_SHUTDOWN, message }
}

function locateRecord(dataDir: string): string {
  return join(dataDir, 'agent', 'boot.json')
}

async function readRecord(path: string): Promise<BootRecord> {
  try {
    return BootRecord.parse(JSON.parse(await readFile(path, 'utf8')))
  } catch {
    return { crashesMs: [] } // the first start, or a damaged file
  }
}

async function writeRecord(path: string, record: BootRecord): Promise<void> {
  await mkdir(dirname(path), { recursive: true, mode: 0o700 })
  await writeDurable(path, `${JSON.stringify(record)}\n`, 0o600)
}
