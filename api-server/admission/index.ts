/** The admission plugins, in the order in which they run. */
import type { Logger } from 'pino'
import type { WebhookClient } from '../backends/webhook-client.ts'
import { startMigration } from '../migrations/migration.ts'
import { configurationChecks } from './dynamic/check-configuration.ts'
import type { PluginContext } from './dynamic/context.ts'
import { ingressAdmission, MARK_STORED_INGRESSES } from './ingress-class.ts'
import { limitRange } from './limit-range.ts'
import { MARK_LABELED_NAMESPACES, podSecurity } from './pod-security/index.ts'
import { validatingPolicies } from './policies/index.ts'
import { resourceQuota } from './quota/index.ts'
import { runtimeClass } from './runtime-class.ts'
import { MARK_STORED_POLICIES, storedPolicies } from './stored-policies.ts'
import { TEMPLATE_DEFAULTS } from './template-defaults.ts'
import { mutatingWebhooks } from './webhooks/mutating.ts'
import { validatingWebhooks } from './webhooks/validating.ts'

interface AdmissionDeps extends Omit<PluginContext, 'marking'> {
  readonly webhooks: WebhookClient
}

/** Installs the plugins. `ended` resolves when their migrations are complete or `signal` has aborted. */
export async function startAdmission(
  { registry, authorizer, webhooks }: AdmissionDeps,
  log: Logger,
  signal: AbortSignal,
): Promise<{ readonly ended: Promise<unknown> }> {
  const namespaceMarking = await startMigration(registry, MARK_LABELED_NAMESPACES, log, signal)
  const marking = await startMigration(registry, MARK_STORED_POLICIES, log, signal)
  const ingressMarking = await startMigration(registry, MARK_STORED_INGRESSES, log, signal)
  const context = { registry, authorizer, marking }
  registry.plugins = [
    TEMPLATE_DEFAULTS,
    storedPolicies(marking),
    configurationChecks(context),
    limitRange(context),
    runtimeClass(registry),
    ingressAdmission(registry, ingressMarking),
    podSecurity(registry, namespaceMarking),
    mutatingWebhooks(context, webhooks),
    validatingPolicies(context),
    validatingWebhooks(context, webhooks),
    resourceQuota(context),
  ]
  return { ended: Promise.all([namespaceMarking.ended, marking.ended, ingressMarking.ended]) }
}
