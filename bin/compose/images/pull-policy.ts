/** Decides when a tag is resolved again. Pure. */
import { durationOr } from '../../../crds/kind/duration.ts'
import type { ComposeService } from '../schema.ts'

type Settings = Pick<ComposeService, 'pull_policy' | 'pull_refresh_after'>

const DAY_MS = 86_400_000
const PERIOD_PREFIX = 'every_'

/** How long a digest stays valid: zero for `always`, and infinite unless the policy is periodic. */
export function refreshIntervalMs({ pull_policy: policy = 'missing', pull_refresh_after }: Settings): number {
  if (policy === 'always') return 0
  if (policy === 'daily') return DAY_MS
  if (policy === 'weekly') return 7 * DAY_MS
  if (policy === 'refresh') return parsePeriodMs(pull_refresh_after ?? '')
  return policy.startsWith(PERIOD_PREFIX) ? parsePeriodMs(policy.slice(PERIOD_PREFIX.length)) : Number.POSITIVE_INFINITY
}

/** Unlike other durations, a period may have weeks. */
function parsePeriodMs(text: string): number {
  const inDays = text.replace(/(\d{1,6})w/g, (_match, weeks: string) => `${Number(weeks) * 7}d`)
  return durationOr(inDays, 0)
}

/** Applies `--pull`. An image that must be built stays so. */
export function overridePolicy(settings: ComposeService, policy: string | undefined): ComposeService {
  return policy === undefined || settings.pull_policy === 'build' ? settings : { ...settings, pull_policy: policy }
}
