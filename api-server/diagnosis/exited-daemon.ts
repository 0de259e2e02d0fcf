/** Distinguishes a dead daemon from a finished task. systemd reports both as a success. */
import type { Unit } from '../../crds/unit/unit.ts'
import { ACTIVE, findAwaitedTrigger } from '../../crds/unit/unit-conditions.ts'
import type { UnitSections } from '../../crds/unit/unit-syntax.ts'
import { parseValidUnit } from '../../crds/unit/unit-trigger.ts'
import { findCondition } from '../../lib/controller/conditions.ts'

/** The signals that systemd treats as a clean exit. */
const CLEAN_SIGNALS: Readonly<Record<number, string>> = { 1: 'SIGHUP', 2: 'SIGINT', 13: 'SIGPIPE', 15: 'SIGTERM' }
const IGNORE_FAILURE_PREFIX = /^[@:+!]*-/

/** Undefined unless the unit has exited although it should keep running. */
export function describeExitedDaemon(unit: Readonly<Unit>): string | undefined {
  const { spec, status } = unit
  const hasExited = findCondition(status?.conditions, ACTIVE)?.reason === 'Exited'
  if (!hasExited || findAwaitedTrigger(status)) return undefined
  const file = parseValidUnit(spec)
  if (file === undefined) return undefined
  const signal = findSignal(status?.systemd?.exitStatus ?? 0, file)
  if (signal) return `its process was killed by ${signal} and is not restarted`
  const setting = findDaemonSetting(unit)
  return setting && `its process exited cleanly and is not restarted, but a unit with ${setting} should keep running`
}

/** The status is an exit code or a signal's number. It is a signal unless the file accepts it as an exit code. */
function findSignal(exitStatus: number, file: UnitSections): string | undefined {
  const acceptsErrors =
    file.last('Service', 'SuccessExitStatus') !== undefined ||
    IGNORE_FAILURE_PREFIX.test(file.last('Service', 'ExecStart') ?? '')
  return acceptsErrors ? undefined : CLEAN_SIGNALS[exitStatus]
}

/** `Restart=on-failure` and replicas are no evidence, because tasks use them too. */
function findDaemonSetting({ spec }: Readonly<Unit>): string | undefined {
  if (spec.ports?.length) return 'ports'
  return spec.readinessProbe ? 'a readiness probe' : undefined
}
