/**
 * Derives the conditions DiskFailure and VolumeDiskFailure. The loop itself never waits for a file operation, so it also
 * reports a disk that blocks all threads of the pool.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import {
  DISK_CONDITIONS,
  DISK_FAILURE,
  type DiskFailureReason,
  DOCKER_DISK,
  VOLUME_DISK_FAILURE,
} from '../../../crds/machine/machine-faults.ts'
import type { NewCondition } from '../../../lib/controller/conditions.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { listMounts, type Mount } from '../../../lib/os/mount-points.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import type { ConditionOwner, ConditionRegistry } from '../conditions.ts'
import { createDiskProbe, type DiskProbe, type DiskTarget } from './probe.ts'
import { type DiskUsers, ensureSampleFile, listRequiredTargets, listVolumeTargets } from './targets.ts'

interface MonitorOptions extends DiskUsers {
  readonly conditions: Pick<ConditionRegistry, 'own'>
  readonly intervalMs?: number
  readonly log: Logger
}

interface Operation {
  /** The intervals since it last made progress; undefined unless it is in flight. */
  stalledIntervals?: number | undefined
}

interface Check extends Operation {
  readonly target: DiskTarget
  readonly probe: DiskProbe
  failure?: DiskFailureReason | undefined
}

const INTERVAL_MS = 5_000
/** Intervals are counted instead of time, so that a suspended or starved agent does not blame the disk. */
const HUNG_INTERVALS = 3

const SYMPTOMS: Readonly<Record<DiskFailureReason, string>> = {
  ReadOnly: 'is read-only',
  IOError: 'fails with I/O errors',
  Hung: 'does not respond',
}
const REMEDY = 'run "dmesg" on the machine for the cause, repair or replace the disk, and reboot'
const ALL_BLOCKED: NewCondition = {
  type: DISK_FAILURE,
  status: 'True',
  reason: 'Hung',
  message: `a disk or network file system does not respond, and blocks the agent's file operations; ${REMEDY}`,
}

export function diskMonitor(options: MonitorOptions): Runnable {
  const owner = options.conditions.own(DISK_CONDITIONS)
  return { name: 'disks', start: (signal) => run(options, owner, signal) }
}

async function run(options: MonitorOptions, owner: ConditionOwner, signal: AbortSignal): Promise<void> {
  const { dataDir, intervalMs = INTERVAL_MS, log } = options
  const checks = new Map<string, Check>()
  const discovery: Operation = {}
  let reported: readonly NewCondition[] = []
  let mounts: readonly Mount[] = []
  let round = 0
  const report = (): void => {
    const conditions = buildConditions([...checks.values()], discovery)
    if (signal.aborted || isDeepStrictEqual(conditions, reported)) return
    reported = conditions
    owner.set(conditions)
    for (const { message } of conditions) log.error(message)
    if (conditions.length === 0) log.info('the disks have recovered')
  }
  const startChecks = (targets: readonly DiskTarget[]): void => {
    const started = targets.map((target) => {
      const check = checks.get(target.path) ?? { target, probe: createDiskProbe(target) }
      checks.set(target.path, check)
      return runCheck(check, mounts)
    })
    void Promise.all(started).then(report)
  }
  const discover = async (): Promise<void> => {
    mounts = await listMounts()
    const required = listRequiredTargets(options)
    startChecks(required)
    const volumes = await listVolumeTargets(options, mounts)
    startChecks(volumes)
    const paths = new Set([...required, ...volumes].map(({ path }) => path))
    for (const path of checks.keys()) if (!paths.has(path)) checks.delete(path)
  }

  ensureSampleFile(dataDir).catch((err: unknown) => log.debug({ err }, 'cannot create the file for the disk check'))
  do {
    for (const operation of [discovery, ...checks.values()])
      if (operation.stalledIntervals !== undefined) operation.stalledIntervals++
    report()
    // Every other round checks only the data directory, which costs a few system calls.
    if (round++ % 2 === 1) startChecks(listRequiredTargets(options).slice(0, 1))
    else runUnlessInFlight(discovery, discover).catch((err: unknown) => log.debug({ err }, 'cannot list the disks'))
  } while (await sleep(systemClock, intervalMs, signal))
}

function runCheck(check: Check, mounts: readonly Mount[]): Promise<void> {
  return runUnlessInFlight(check, async () => {
    check.failure = await check.probe(mounts, () => {
      check.stalledIntervals = 0
    })
  })
}

/** A blocked system call cannot be canceled, and each repetition would occupy another thread. */
async function runUnlessInFlight(operation: Operation, work: () => Promise<void>): Promise<void> {
  if (operation.stalledIntervals !== undefined) return
  operation.stalledIntervals = 0
  try {
    await work()
  } finally {
    operation.stalledIntervals = undefined
  }
}

function isHung({ stalledIntervals = 0 }: Operation): boolean {
  return stalledIntervals >= HUNG_INTERVALS
}

/** DiskFailure hides the failures of volumes, which are usually on the same disk. */
function buildConditions(checks: readonly Check[], discovery: Operation): NewCondition[] {
  const failures = checks.flatMap((check) => {
    const reason = isHung(check) ? 'Hung' : check.failure
    return reason ? [{ ...check.target, reason, text: `the disk of ${check.target.path} ${SYMPTOMS[reason]}` }] : []
  })
  const required = failures.find(({ isRequired }) => isRequired)
  if (required) {
    const isDataIntact = failures.every(({ isDockerOnly }) => isDockerOnly) && !isHung(discovery)
    const reason = isDataIntact && required.reason !== 'ReadOnly' ? DOCKER_DISK : required.reason
    return [{ type: DISK_FAILURE, status: 'True', reason, message: `${required.text}; ${REMEDY}` }]
  }
  if (isHung(discovery)) return [ALL_BLOCKED]
  const [first] = failures
  if (first === undefined) return []
  const message = `${failures.map(({ text }) => text).join(', and ')}, so the volumes there cannot be written; ${REMEDY}`
  return [{ type: VOLUME_DISK_FAILURE, status: 'True', reason: first.reason, message }]
}
