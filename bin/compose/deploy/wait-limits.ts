/** Derives from a service's keys when a wait for it gives up, as Compose would. Pure. */
import type { Limits } from '../../../crds/rollout/compose-plan.ts'
import { parseDurationMs } from '../mapping/duration.ts'
import type { ComposeService } from '../schema.ts'

/** Without a value, only the timeout ends the wait. */
export interface WaitLimits extends Readonly<Limits> {
  /** The time for stopping and starting that is added to the default timeout. */
  readonly extraTimeMs?: number | undefined
}

/** Compose gives up at the first exit of a service without a restart policy, which older agents restart. */
const MAX_RESTARTS_WITHOUT_POLICY = 2
/** Allows for the agent's reports. */
const HEALTH_CHECK_MARGIN_MS = 5_000
const DOCKER_INTERVAL_MS = 30_000
const DOCKER_RETRIES = 3

export function readWaitLimits(service: ComposeService | undefined): WaitLimits {
  const { healthcheck, restart, deploy, stop_grace_period: gracePeriod } = service ?? {}
  const hasRestartPolicy = restart !== undefined || deploy?.restart_policy !== undefined
  return {
    unhealthyAfterMs: healthCheckLimitMs(healthcheck),
    maxRestarts: hasRestartPolicy ? undefined : MAX_RESTARTS_WITHOUT_POLICY,
    extraTimeMs: (parseDurationMs(gracePeriod) ?? 0) + (parseDurationMs(healthcheck?.start_period) ?? 0),
  }
}

function healthCheckLimitMs(healthcheck: ComposeService['healthcheck']): number | undefined {
  if (healthcheck?.test === undefined) return undefined
  const startPeriodMs = parseDurationMs(healthcheck.start_period) ?? 0
  const intervalMs = parseDurationMs(healthcheck.interval) || DOCKER_INTERVAL_MS
  const attemptMs = intervalMs + (parseDurationMs(healthcheck.timeout) ?? 0)
  const retries = Number(healthcheck.retries) || DOCKER_RETRIES
  return startPeriodMs + (retries + 1) * attemptMs + HEALTH_CHECK_MARGIN_MS
}
