/**
 * Configures the queues of the host's disks, so that the slices' I/O weights have an effect. Only the BFQ scheduler
 * applies them, and only to the requests that it still holds, so the disk must not be handed many large ones at once.
 * The settings last until the next boot. docs/design/confinement.md has the reasons.
 */
import { existsSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { listIfExists, readTextOrEmpty } from '../../lib/os/files.ts'
import { WORKLOAD_SLICE } from '../../lib/os/slices.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { isCgroupV2 } from '../pods/sandbox/pod-cgroup.ts'
import { writeIfChanged } from '../units/systemd/files.ts'

/** The files in a disk's `queue` directory. A change of the scheduler resets `nr_requests`, so it comes first. */
const SETTINGS = ['scheduler', 'nr_requests', 'max_sectors_kb'] as const
type Queue = Readonly<Record<(typeof SETTINGS)[number], string>>

const DISKS = '/sys/block'
const WORKLOAD_WEIGHT = `/sys/fs/cgroup/${WORKLOAD_SLICE}/io.bfq.weight`
const DEFAULT_WEIGHT = 'default 100\n'
const ADMINISTRATOR_RULES = '/etc/udev/rules.d'
/** The previous settings by disk. A disk is configured once in a boot, so that a later change by hand lasts. */
const RECORD = '/run/flotilla-disk-queues.json'
/** virtio, Xen, SCSI and SATA. NVMe disks are left out, because BFQ would limit their speed. */
const DISK_NAME = /^(?:vd|xvd|sd)[a-z]+$/
const KERNEL_DEFAULTS = ['none', 'mq-deadline']
/** Together, at most 8 MiB are ahead of an urgent write. */
const MAX_REQUESTS = 64
const MAX_REQUEST_KIB = 128
/** For disks that are attached later. */
const CHECK_INTERVAL_MS = 300_000
const RELOAD_TIMEOUT_MS = 60_000

interface DiskQueueOptions {
  readonly driver: { readonly kind: string }
  readonly isTemporary?: boolean
  readonly log: Logger
}

/** Only cgroup v2 has I/O weights. A machine that is a container sees its host's disks, and must not change them. */
export function diskQueueRunnables({ driver, isTemporary, log }: DiskQueueOptions): Runnable[] {
  const managesHardware = existsSync('/run/udev/control') && !existsSync('/run/systemd/container')
  if (driver.kind !== 'system' || isTemporary || !managesHardware || !isCgroupV2()) return []
  const start = async (signal: AbortSignal): Promise<void> => {
    let hasReloaded = false
    const configure = async (): Promise<void> => {
      await configureDisks(log)
      // A second reload would change nothing: the administrator may have chosen the default weight.
      if (hasReloaded || !readTextOrEmpty(WORKLOAD_WEIGHT).startsWith(DEFAULT_WEIGHT)) return
      await applyWeights(signal)
      hasReloaded = true
    }
    do await configure().catch((err) => log.warn({ err }, 'failed to configure the queues of disks'))
    while (await sleep(systemClock, CHECK_INTERVAL_MS, signal))
  }
  return [{ name: 'disk queues', start }]
}

async function configureDisks(log: Logger): Promise<void> {
  const record = readRecord()
  const disks = (await listIfExists(DISKS)).filter((name) => DISK_NAME.test(name) && !(name in record))
  if (disks.length === 0 || (await hasAdministratorRule())) return
  for (const disk of disks) {
    const previous = readQueue(disk)
    if (!KERNEL_DEFAULTS.includes(previous.scheduler) || (await isMultipathMember(disk))) continue
    record[disk] = previous
    await writeIfChanged(RECORD, JSON.stringify(record))
    try {
      await writeQueue(disk, planQueue(previous))
      log.info({ disk, previous }, 'selected the I/O scheduler BFQ')
    } catch (err) {
      log.warn({ err, disk }, "failed to select BFQ, so the host's services have no priority on this disk")
    }
  }
}

/** The cgroups have files for BFQ's weights only once its module is loaded. A reload makes systemd write them. */
async function applyWeights(signal: AbortSignal): Promise<void> {
  await runOrThrow('systemctl', ['daemon-reload'], { env: process.env, timeoutMs: RELOAD_TIMEOUT_MS, signal })
}

function planQueue({ max_sectors_kb }: Queue): Queue {
  const requestKib = Math.min(Number(max_sectors_kb), MAX_REQUEST_KIB)
  return { scheduler: 'bfq', nr_requests: String(MAX_REQUESTS), max_sectors_kb: String(requestKib) }
}

/** Restores the previous settings, unless the disk is gone or has been given another scheduler since. */
export async function restoreDiskQueues(): Promise<void> {
  for (const [disk, previous] of Object.entries(readRecord()))
    if (readQueue(disk).scheduler === 'bfq') await writeQueue(disk, previous)
  await rm(RECORD, { force: true })
}

async function hasAdministratorRule(): Promise<boolean> {
  const names = (await listIfExists(ADMINISTRATOR_RULES)).filter((name) => name.endsWith('.rules'))
  const lines = names.flatMap((name) => readTextOrEmpty(join(ADMINISTRATOR_RULES, name)).split('\n'))
  return lines.some((line) => !line.trimStart().startsWith('#') && line.includes('queue/scheduler'))
}

/** A multipath device does not split its requests, so they would fail on a path with a lower limit. */
async function isMultipathMember(disk: string): Promise<boolean> {
  const holders = await listIfExists(join(DISKS, disk, 'holders'))
  return holders.some((holder) => readTextOrEmpty(join(DISKS, holder, 'dm/uuid')).startsWith('mpath-'))
}

function readRecord(): Record<string, Queue> {
  return JSON.parse(readTextOrEmpty(RECORD) || '{}')
}

function readQueue(disk: string): Queue {
  const read = (setting: keyof Queue): string => readTextOrEmpty(join(DISKS, disk, 'queue', setting)).trim()
  // Such as "[none] mq-deadline".
  const selected = read('scheduler')
    .split(' ')
    .find((word) => word.startsWith('['))
  const scheduler = selected?.slice(1, -1) ?? ''
  return { scheduler, nr_requests: read('nr_requests'), max_sectors_kb: read('max_sectors_kb') }
}

async function writeQueue(disk: string, queue: Queue): Promise<void> {
  for (const setting of SETTINGS) await writeFile(join(DISKS, disk, 'queue', setting), queue[setting], { flag: 'r+' })
}
