/** Evaluates an UpdatePolicy for one machine at a given time. Pure. */
import { quantityNumber } from '../../crds/kind/quantity.ts'
import { evaluateWindows } from '../../crds/update-policy/reboot-windows.ts'
import { UPDATE_DEFAULTS, type UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { readTrialSettings, type TrialSettings } from '../../lib/domain/update/health-gates.ts'

export interface UpdateRules {
  /** Why reboots are forbidden now. */
  readonly rebootForbiddenReason: string | undefined
  /** Why downloads are forbidden now. */
  readonly downloadForbiddenReason: string | undefined
  readonly bytesPerSecond: number | undefined
  readonly diskWriteBytesPerSecond: number | undefined
  readonly weight: number
  readonly trialSettings: Omit<TrialSettings, 'before'>
}

/** Uses the defaults if there is no policy. */
export function evaluatePolicy(policy: Pick<Readonly<UpdatePolicy>, 'spec'> | undefined, now: Date): UpdateRules {
  const { limits, paused = false, ...hours } = policy?.spec ?? {}
  const opening = evaluateWindows(hours, now)
  const next = opening.isOpen ? undefined : (opening.opensAt?.toISOString().replace(/\.\d+Z$/, 'Z') ?? 'no time soon')
  const pause = paused ? 'its policy is paused' : undefined
  return {
    rebootForbiddenReason: pause ?? (next && `reboots are not allowed now; the next window opens at ${next}`),
    downloadForbiddenReason: pause,
    bytesPerSecond: rateOf(limits?.bandwidth),
    diskWriteBytesPerSecond: rateOf(limits?.diskWrite),
    weight: limits?.weight ?? UPDATE_DEFAULTS.weight,
    trialSettings: readTrialSettings(policy),
  }
}

/** Forbids reboots and downloads while the policy cannot be read. */
export function blockingRules(why: string): UpdateRules {
  return { ...evaluatePolicy(undefined, new Date(0)), rebootForbiddenReason: why, downloadForbiddenReason: why }
}

/** An invalid rate is treated as unset. */
function rateOf(text: string | undefined): number | undefined {
  const rate = quantityNumber(text)
  return rate > 0 ? rate : undefined
}
