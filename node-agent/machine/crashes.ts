/** Detects that the host has crashed: the previous boot ended while the agent was running. */
import { stat } from 'node:fs/promises'
import type { Logger } from 'pino'
import * as z from 'zod'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { HOST_CRASHED, REPEATED_CRASHES, UNCLEAN_SHUTDOWN } from '../../lib/domain/machines/host-crash.ts'
import type { MachineWarning } from '../../lib/domain/machines/warnings.ts'
import { readBootID, readBootTimeMs } from '../../lib/os/boot.ts'
import { aborted } from '../../lib/time/clock.ts'
import { formatTime } from '../../lib/time/format.ts'
import { json } from '../records/formats.ts'
import { openRecord, type RecordFile } from '../records/store.ts'
import type { ConditionRegistry } from './conditions.ts'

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
  readonly conditions: ConditionRegistry
}

/** How the previous boot ended. */
export interface Shutdown {
  readonly isCrash: boolean
  readonly atMs?: number | undefined
}

const FIRST_BOOT: BootRecord = { crashesMs: [] }
/** Two processes compute slightly different times for the same boot. */
const BOOT_TIME_TOLERANCE_MS = 2_000
const NOTICE_MS = 24 * 3_600_000
const PROBLEM_MS = 3_600_000
const MIN_REPEATED = 3
const MAX_RECORDED = 100

export function crashDetector({ dataDir, log, conditions }: Options): Runnable {
  const owner = conditions.own([HOST_CRASHED])
  const file = openBootRecord(dataDir)
  const save = (record: BootRecord): Promise<void> =>
    file.write(record).catch((err: unknown) => log.warn({ err }, 'failed to record the boot'))
  const start = async (signal: AbortSignal): Promise<void> => {
    const previous = (await file.read()) ?? FIRST_BOOT
    const bootID = readBootID()
    const hasCrashed = previous.bootID !== undefined && previous.bootID !== bootID
    if (hasCrashed) log.warn('the host restarted without shutting down')
    const crashesMs = [...previous.crashesMs, ...(hasCrashed ? [readBootTimeMs()] : [])].slice(-MAX_RECORDED)
    owner.set(() => [describeCrashes(crashesMs, Date.now())])
    await save({ bootID, crashesMs })
    await aborted(signal)
    await save({ crashesMs })
  }
  return { name: 'crash detector', start }
}

export async function readShutdown(dataDir: string): Promise<Shutdown> {
  const file = openBootRecord(dataDir)
  const { bootID, crashesMs } = (await file.read()) ?? FIRST_BOOT
  const isAlreadyCounted = crashesMs.some((atMs) => Math.abs(atMs - readBootTimeMs()) < BOOT_TIME_TOLERANCE_MS)
  if (isAlreadyCounted || (bootID !== undefined && bootID !== readBootID())) return { isCrash: true }
  // The agent wrote the record when it stopped.
  const stats = await stat(file.path).catch(() => undefined)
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

function openBootRecord(dataDir: string): RecordFile<BootRecord> {
  return openRecord(dataDir, 'boot', json(BootRecord, { endsWithNewline: true }))
}
