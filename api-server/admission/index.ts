/** The admission plugins, in the order in which they run. */

import type { KeyObject } from 'node:crypto'
import type { Logger } from 'pino'
import type { Authorizer } from '../auth/rbac/authorizer.ts'
import type { WebhookClient } from '../backends/webhook-client.ts'
import { startMigration } from '../migrations/migration.ts'
import { backupWarnings, scheduleWarnings } from './backup-repository.ts'
import { retentionWarnings } from './backup-retention.ts'
import { caRotationAdmission } from './ca-rotation.ts'
import { discardAdmission } from './discards.ts'
import { dnsKeyProtection } from './dns-keys.ts'
import { configurationChecks } from './dynamic/check-configuration.ts'
import type { PluginContext } from './dynamic/context.ts'
import { formerNamespaceAdmission, volumeNamespaceStamp } from './former-namespaces.ts'
import { INACTIVE_INGRESSES_MIGRATION, ingressAdmission } from './ingress-class.ts'
import { adoptedHostWarnings, ingressHostProtection } from './ingress-hosts.ts'
import { ingressClassWarnings, ingressExclusionWarnings } from './ingress-settings.ts'
import { legacyAccessAdmission } from './legacy-access.ts'
import { limitRange } from './limit-range.ts'
import {
  imageLimitProtection,
  imageOwnership,
  imageReceipts,
  loadedImageProtection,
  removedBuildProtection,
} from './loaded-images.ts'
import { machineDataWarnings } from './machine-data.ts'
import { podResourcesSupport } from './pod-resources.ts'
import { INACTIVE_NAMESPACES_MIGRATION, podSecurity } from './pod-security/index.ts'
import { validatingPolicies } from './policies/index.ts'
import { portAdmission } from './ports/index.ts'
import { resourceQuota } from './quota/index.ts'
import { replacedDataAdmission } from './replaced-data.ts'
import { replicaBackupAdmission } from './replica-backups.ts'
import { replicaTransferAdmission } from './replica-transfers.ts'
import { rolloutAdmission } from './rollouts.ts'
import { runtimeClass } from './runtime-class.ts'
import { type MemberSource, serverMachineAdmission } from './server-machines.ts'
import { SINGLE_WRITER_ADMISSION } from './single-writer.ts'
import { SOURCE_RANGES_ADMISSION } from './source-ranges.ts'
import { INACTIVE_POLICIES_MIGRATION, inactivePolicyAdmission } from './stored-policies.ts'
import { TEMPLATE_DEFAULTS } from './template-defaults.ts'
import { transferWarnings } from './transfer-warnings.ts'
import { UNIT_LIMIT_WARNINGS } from './unit-limits.ts'
import { unitPortWarnings } from './unit-ports.ts'
import { unitRestartAdmission } from './unit-restart.ts'
import { UNIT_STATE_ADMISSION } from './unit-state.ts'
import { credentialAdmission, userBindingWarnings } from './users.ts'
import { mutatingWebhooks } from './webhooks/mutating.ts'
import { validatingWebhooks } from './webhooks/validating.ts'
import { wireguardAdmission } from './wireguard.ts'

interface AdmissionDeps extends Omit<PluginContext, 'inactiveMigration'> {
  readonly authorizer: Pick<Authorizer, 'decide' | 'rulesOf'>
  readonly webhooks: WebhookClient
  readonly signingKeys?: (() => readonly KeyObject[]) | undefined
  readonly etcd?: MemberSource | undefined
}

/** Installs the plugins. `ended` resolves when their migrations are complete or `signal` has aborted. */
export async function startAdmission(
  { registry, authorizer, webhooks, etcd, signingKeys = () => [] }: AdmissionDeps,
  log: Logger,
  signal: AbortSignal,
): Promise<{ readonly ended: Promise<unknown> }> {
  const namespaceMarking = await startMigration(registry, INACTIVE_NAMESPACES_MIGRATION, log, signal)
  const inactiveMigration = await startMigration(registry, INACTIVE_POLICIES_MIGRATION, log, signal)
  const ingressMarking = await startMigration(registry, INACTIVE_INGRESSES_MIGRATION, log, signal)
  const context = { registry, authorizer, inactiveMigration }
  registry.plugins = [
    TEMPLATE_DEFAULTS,
    inactivePolicyAdmission(inactiveMigration),
    configurationChecks(context),
    credentialAdmission(context),
    rolloutAdmission(context),
    userBindingWarnings(context),
    caRotationAdmission(registry),
    limitRange(context),
    runtimeClass(registry),
    ingressAdmission(registry, ingressMarking),
    ingressHostProtection(context),
    adoptedHostWarnings(context),
    legacyAccessAdmission(registry),
    unitRestartAdmission(registry),
    ingressClassWarnings(registry),
    ingressExclusionWarnings(registry),
    dnsKeyProtection(registry),
    SINGLE_WRITER_ADMISSION,
    SOURCE_RANGES_ADMISSION,
    wireguardAdmission(registry),
    retentionWarnings(context),
    scheduleWarnings(registry),
    backupWarnings(registry),
    formerNamespaceAdmission(context),
    volumeNamespaceStamp(registry),
    discardAdmission(registry),
    unitPortWarnings(registry),
    UNIT_LIMIT_WARNINGS,
    replicaBackupAdmission(registry),
    replicaTransferAdmission(registry),
    replacedDataAdmission(context),
    transferWarnings(context),
    UNIT_STATE_ADMISSION,
    serverMachineAdmission(registry, etcd),
    machineDataWarnings(context),
    loadedImageProtection(registry),
    imageReceipts(registry, signingKeys),
    imageOwnership(registry),
    removedBuildProtection(registry),
    imageLimitProtection(context),
    podResourcesSupport(registry),
    podSecurity(registry, namespaceMarking),
    mutatingWebhooks(context, webhooks),
    ...portAdmission(context),
    validatingPolicies(context),
    validatingWebhooks(context, webhooks),
    resourceQuota(context),
  ]
  return { ended: Promise.all([namespaceMarking.ended, inactiveMigration.ended, ingressMarking.ended]) }
}
