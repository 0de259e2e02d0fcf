/** Chooses the kind of a service's workload, and assembles it from the parts of the mapping. Pure. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { objectMetadata, type ServiceContext, type ServicePart } from './context.ts'
import { isMachineSpecific } from './mounts.ts'
import { isOneShotService, mapRestartPolicy, type RestartPolicy, readRestartPolicy } from './restart.ts'
import type { ResolvedMount } from './storage.ts'

const UNLIMITED_RETRIES = 2 ** 31 - 1

export function buildWorkload(
  context: ServiceContext,
  mounts: readonly ResolvedMount[],
  otherParts: readonly ServicePart[],
): ApiObject {
  const { service, replicas, objectName, labels, report } = context
  const { mode = 'replicated' } = service.deploy ?? {}
  if (mode !== 'replicated') report.warn('deploy.mode', `${mode} is ignored, as it is without Swarm`)
  const written = mounts.filter(({ storage, isReadOnly }) => !isReadOnly && ['claim', 'nfs'].includes(storage.type))
  const shared = written.find(({ storage }) => storage.type === 'claim')
  if (replicas > 1 && shared !== undefined)
    report.refuse(
      service.scale === undefined ? 'deploy.replicas' : 'scale',
      `${replicas} replicas would write to the volume at ${shared.target}; run one replica, or mount it ":ro"`,
    )

  const metadata = objectMetadata(context, objectName)
  const policy = readRestartPolicy(context)
  const parts = [...otherParts, mapRestartPolicy(context, policy)]
  if (isOneShotService(context, policy))
    return { apiVersion: 'batch/v1', kind: 'Job', metadata, spec: jobSpec(context, policy, parts) }

  const spec = { replicas, selector: { matchLabels: { ...labels } }, template: buildTemplate(context, parts, 'Always') }
  // A Deployment starts a deleted pod's replacement while the old one still runs.
  const needsExclusion = written.length > 0 || mounts.some(writesMachineFiles)
  if (!needsExclusion)
    return {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata,
      spec: { ...spec, strategy: chooseStrategy(context, parts) },
    }
  if (service.deploy?.update_config?.order === 'start-first')
    report.warn(
      'deploy.update_config.order',
      'start-first is ignored, because two containers would write to one volume',
    )
  // With the default policy, a pod that never becomes ready would block its own correction.
  const ordering = { serviceName: objectName, podManagementPolicy: 'Parallel' }
  return { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata, spec: { ...ordering, ...spec } }
}

function writesMachineFiles({ storage, isReadOnly }: ResolvedMount): boolean {
  return storage.type === 'host' && !isReadOnly && isMachineSpecific(storage.path)
}

function jobSpec(
  context: ServiceContext,
  { condition, maxRetries }: RestartPolicy,
  parts: readonly ServicePart[],
): object {
  const { replicas } = context
  // A replacement waits until its predecessor has stopped, so a volume never has two writers.
  const common = { completions: replicas, parallelism: replicas, podReplacementPolicy: 'Failed' }
  // The pod then fails only when it has used up its retries.
  const isLimitedByAgent = context.fleet.honorsRestartPolicies && condition === 'on-failure' && maxRetries !== undefined
  if (condition !== undefined && condition !== 'no')
    return {
      ...common,
      backoffLimit: isLimitedByAgent ? 0 : (maxRetries ?? UNLIMITED_RETRIES),
      template: buildTemplate(context, parts, 'OnFailure'),
    }
  const ignoreDisruptions = { action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] }
  return {
    ...common,
    backoffLimit: 0,
    podFailurePolicy: { rules: [ignoreDisruptions] },
    template: buildTemplate(context, parts, 'Never'),
  }
}

/** Compose stops a container before it starts the new one, and schedulers such as cron rely on that. */
function chooseStrategy({ service, replicas, report }: ServiceContext, parts: readonly ServicePart[]): object {
  const { order, parallelism = 1 } = service.deploy?.update_config ?? {}
  const batch = parallelism === 0 ? '100%' : parallelism
  if (order === 'start-first') {
    if (!parts.some(bindsMachinePort))
      return { type: 'RollingUpdate', rollingUpdate: { maxSurge: batch, maxUnavailable: 0 } }
    const remedy = 'publish the port without an address, or use "x-flotilla.host"'
    report.warn(
      'deploy.update_config.order',
      `start-first is ignored, because two containers cannot bind the same port of a machine; ${remedy}`,
    )
  }
  if (replicas <= 1) return { type: 'Recreate' }
  return { type: 'RollingUpdate', rollingUpdate: { maxSurge: 0, maxUnavailable: batch } }
}

function bindsMachinePort({ pod, container }: ServicePart): boolean {
  return Boolean(pod?.hostNetwork || container?.ports?.some(({ hostPort }) => hostPort))
}

function buildTemplate(context: ServiceContext, parts: readonly ServicePart[], restartPolicy: string): object {
  const merge = (field: Exclude<keyof ServicePart, 'objects'>): object =>
    Object.assign({}, ...parts.map((part) => part[field]))
  const annotations = { ...context.service.annotations, ...merge('podAnnotations') }
  const container = { name: context.objectName, ...merge('container') }
  return {
    metadata: {
      labels: { ...context.labels, ...merge('podLabels') },
      ...(Object.keys(annotations).length > 0 && { annotations }),
    },
    spec: { containers: [container], restartPolicy, ...merge('pod') },
  }
}
