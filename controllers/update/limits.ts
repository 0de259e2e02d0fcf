/** Resolves a policy's timeouts and limits. Pure. */
import { durationOr } from '../../crds/kind/duration.ts'
import { evaluateWindows } from '../../crds/update-policy/reboot-windows.ts'
import { UPDATE_DEFAULTS, type UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { validatePolicySpec } from '../../crds/update-policy/update-policy-check.ts'
import { strategyOf } from '../../lib/domain/update/reboot-locks.ts'
import { REBOOT_DEADLINE_MS, type RebootLockRules } from './reboot-lock.ts'

export interface PolicyLimits extends RebootLockRules {
  /** Time from the grant of a lock until the machine counts as failed. */
  readonly updateTimeoutMs: number
  /** Machines confirmed within this period may be rolled back. */
  readonly probationMs: number
  readonly maxDownloads: number
  /** Why no machine gets a lock at all. */
  readonly globalHold: Hold | undefined
}

export interface Hold {
  readonly reason: 'Invalid' | 'Off' | 'Paused'
  readonly message: string
}

const MINUTE_MS = 60_000
const DRAIN_MS = 10 * MINUTE_MS
const PROBATION_MS = 24 * 60 * MINUTE_MS
/** Time allowed from the reboot until the agent checks its health gates. */
const BOOT_MS = 5 * MINUTE_MS
const DOWNLOADS = 10

export function resolveLimits(
  policy: Readonly<UpdatePolicy>,
  { now, listPods, awaitsDns }: Pick<RebootLockRules, 'now' | 'listPods' | 'awaitsDns'>,
): PolicyLimits {
  const { spec } = policy
  const { drain, healthGates = [], bootTries = UPDATE_DEFAULTS.bootTries } = spec
  const drainTimeoutMs = durationOr(drain?.timeout, DRAIN_MS)
  const gatesMs = Math.max(
    UPDATE_DEFAULTS.gateMs,
    durationOr(spec.healthTimeout, 0),
    ...healthGates.map(({ timeout }) => durationOr(timeout, 0)),
  )
  return {
    now,
    windowState: evaluateWindows(spec, now),
    drains: strategyOf(policy) === 'coordinated',
    drainTimeoutMs,
    listPods: (spec.healthGates?.some(({ workloadsBack }) => workloadsBack) ?? true) ? listPods : () => [],
    awaitsDns,
    forceOnDrainTimeout: drain?.onTimeout === 'force',
    updateTimeoutMs:
      drainTimeoutMs +
      REBOOT_DEADLINE_MS +
      bootTries * (BOOT_MS + gatesMs) +
      durationOr(spec.soak, UPDATE_DEFAULTS.soakMs),
    probationMs: durationOr(spec.probation, PROBATION_MS),
    maxDownloads: spec.limits?.concurrentDownloads ?? DOWNLOADS,
    globalHold: holdOf(policy),
  }
}

function holdOf(policy: Readonly<UpdatePolicy>): Hold | undefined {
  const [fault] = validatePolicySpec(policy.spec)
  if (fault) return { reason: 'Invalid', message: `${fault.path.join('.')}: ${fault.message}` }
  if (policy.spec.paused) return { reason: 'Paused', message: 'the policy is paused' }
  return strategyOf(policy) === 'off' ? { reason: 'Off', message: 'its strategy is off: nothing reboots' } : undefined
}
