/** How long a Ready condition can outlast the readiness of its unit or container. */

export type ProbeTiming = Readonly<
  Partial<Record<'failureThreshold' | 'periodSeconds' | 'timeoutSeconds', number | undefined>>
>

/** Time for the agent to report the result of a probe. */
const REPORT_SECONDS = 2

/** The longest time until a probe that keeps failing is reported. */
export function probeFailureSeconds(probe: ProbeTiming): number {
  const { failureThreshold = 3, periodSeconds = 10, timeoutSeconds = 1 } = probe
  const retrySeconds = (failureThreshold - 1) * Math.max(periodSeconds, timeoutSeconds)
  return periodSeconds + retrySeconds + timeoutSeconds + REPORT_SECONDS
}
