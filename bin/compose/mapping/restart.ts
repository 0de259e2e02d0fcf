/** Maps `restart` and `deploy.restart_policy`. Pure. */
import { RESTART_POLICY } from '../../../crds/keys/workloads.ts'
import type { ServiceContext, ServicePart } from './context.ts'

export interface RestartPolicy {
  /** Undefined if the file has none, which means `no`. */
  readonly condition: 'no' | 'on-failure' | 'always' | undefined
  readonly maxRetries: number | undefined
}

const CONDITIONS: Readonly<Record<string, RestartPolicy['condition']>> = {
  no: 'no',
  false: 'no',
  none: 'no',
  'on-failure': 'on-failure',
  always: 'always',
  any: 'always',
  'unless-stopped': 'always',
}

export function readRestartPolicy({ service, report }: ServiceContext): RestartPolicy {
  const { condition: deployCondition, max_attempts: maxAttempts } = service.deploy?.restart_policy ?? {}
  const [name, retries] = (deployCondition ?? service.restart ?? '').split(':')
  const condition = name ? CONDITIONS[name] : undefined
  if (name && condition === undefined)
    report.refuse('restart', `${name} is not a restart policy; use "no", always, on-failure or unless-stopped`)
  return { condition, maxRetries: maxAttempts || Number(retries) || undefined }
}

/** Whether the service is meant to exit. A missing restart policy does not imply that: many servers have none. */
export function isOneShotService(context: ServiceContext, { condition }: RestartPolicy): boolean {
  if (condition === 'no' || isAwaited(context, 'service_completed_successfully')) return true
  return condition === 'on-failure' && !hasClients(context)
}

function isAwaited({ name, project }: ServiceContext, condition: string): boolean {
  return Object.values(project.services).some((other) => other.depends_on?.[name]?.condition === condition)
}

function hasClients(context: ServiceContext): boolean {
  const { service, extension } = context
  return Boolean(service.ports?.length) || extension.host !== undefined || isAwaited(context, 'service_healthy')
}

function looksLikeServer(context: ServiceContext): boolean {
  const { healthcheck, expose } = context.service
  return hasClients(context) || isAwaited(context, 'service_started') || Boolean(healthcheck?.test ?? expose)
}

/** Adds the annotation only where the pod's `restartPolicy` does not say the same. */
export function mapRestartPolicy(context: ServiceContext, policy: RestartPolicy): ServicePart {
  const { fleet, report } = context
  const { condition, maxRetries } = policy
  const hasRetryLimit = condition === 'on-failure' && maxRetries !== undefined
  if (condition === 'always' || (isOneShotService(context, policy) && !hasRetryLimit)) return {}
  if (!fleet.honorsRestartPolicies) {
    report.warn(
      'restart',
      'until the fleet is upgraded, a server restarts after every exit, and a drain counts as a retry',
    )
    return {}
  }
  if (condition === undefined && looksLikeServer(context))
    report.warn(
      'restart',
      'not set, so a crash is final, as under Compose; for a server, add "restart: unless-stopped"',
    )
  return { podAnnotations: { [RESTART_POLICY]: hasRetryLimit ? `on-failure:${maxRetries}` : (condition ?? 'no') } }
}
