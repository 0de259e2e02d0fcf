/** The releases of an application with a migration, as hand-written Rollouts and as Compose deployments. */
import { withConfigHashes } from '../../../bin/compose/deploy/config-hash.ts'
import { type ProjectPlan, planProject } from '../../../bin/compose/deploy/plan.ts'
import { withoutUnchangedContent } from '../../../bin/compose/deploy/stored-plan.ts'
import type { MappedService, ServiceDependency } from '../../../bin/compose/mapping/result.ts'
import { planHistory } from '../../../bin/compose/revisions/revision.ts'
import { readHistory, toHistorySecret } from '../../../bin/compose/revisions/store.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { ComposePlan } from '../../../crds/rollout/compose-plan.ts'
import type { RolloutSpec } from '../../../crds/rollout/rollout.ts'
import { connect } from '../../../lib/client/client.ts'
import { serviceLabels } from '../../../lib/domain/compose/names.ts'
import type { Manifest } from '../../../lib/domain/manifests/manifest-text.ts'
import { digestState, objectKey, readProjectState } from '../../../lib/domain/operations/compose/state.ts'
import type { Listed } from '../../../lib/domain/operations/rollout/references.ts'
import { HANG } from '../fleet/pods.ts'
import { rejectUnmodeled } from '../runtime/kernel.ts'
import { NAMESPACE } from './manifests.ts'

export type Version = 1 | 2

export interface Release {
  readonly version: Version
  /** Its `web` never becomes ready. */
  readonly isBad: boolean
}

export interface Project {
  /** The workloads and ConfigMaps of each version, as `KIND/NAME VERSION`. */
  readonly objects: Readonly<Record<Version, readonly string[]>>
  /** The processes that keep running, as `WORKLOAD:VERSION`. */
  readonly processes: Readonly<Record<Version, readonly string[]>>
  plan(release: Release): Promise<RolloutSpec>
}

type WorkloadKind = 'Deployment' | 'StatefulSet' | 'Job'
type Labels = Readonly<Record<string, string>>

function buildWorkload(kind: WorkloadKind, name: string, labels: Labels, { version, isBad }: Release): ApiObject {
  const metadata = { name, namespace: NAMESPACE, labels }
  const containers = [{ name, image: `${name}:${version}`, ...(isBad && name === 'web' && { args: [HANG] }) }]
  const restartPolicy = kind === 'Job' ? 'Never' : 'Always'
  const template = { metadata: { labels }, spec: { containers, restartPolicy } }
  if (kind === 'Job') return { apiVersion: 'batch/v1', kind, metadata, spec: { backoffLimit: 0, template } }
  const ordering =
    kind === 'Deployment' ? { strategy: { type: 'Recreate' } } : { serviceName: name, podManagementPolicy: 'Parallel' }
  const spec = { ...ordering, replicas: 1, selector: { matchLabels: labels }, template }
  return { apiVersion: 'apps/v1', kind, metadata, spec }
}

/** Two steps: the configuration and a migration, and then the server. */
export const HAND_WRITTEN: Project = {
  objects: {
    1: ['ConfigMap/settings 1', 'Deployment/web 1', 'Job/migrate-1 1'],
    2: ['ConfigMap/settings 2', 'Deployment/web 2', 'Job/migrate-1 1', 'Job/migrate-2 2'],
  },
  processes: { 1: ['web:1'], 2: ['web:2'] },
  async plan(release) {
    const data = { version: String(release.version) }
    const settings = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings' }, data }
    const job = buildWorkload('Job', 'migrate', { app: 'migrate' }, release)
    const migration = { ...job, metadata: { ...job.metadata, name: `migrate-${release.version}` } }
    const steps = [
      { name: 'migrate', apply: [settings, migration] },
      { name: 'serve', apply: [buildWorkload('Deployment', 'web', { app: 'web' }, release)] },
    ]
    return { steps }
  },
}

/**
 * Version 2 replaces the task `migrate` under its name, and then updates `web`, which depends on it. Meanwhile,
 * `worker` becomes a StatefulSet. The service `legacy` is removed.
 */
export const COMPOSE: Project = {
  objects: {
    1: ['Deployment/legacy 1', 'Deployment/web 1', 'Deployment/worker 1', 'Job/migrate 1'],
    2: ['Deployment/web 2', 'Job/migrate 2', 'StatefulSet/worker 2'],
  },
  processes: { 1: ['legacy:1', 'web:1', 'worker:1'], 2: ['web:2', 'worker:2'] },
  async plan(release) {
    const stream = (): never => rejectUnmodeled('a watch of the planner')
    const api = { ...connect({ kubeconfigPath: 'tenant' }), stream, namespace: NAMESPACE }
    const state = await readProjectState({ api, signal: new AbortController().signal }, NAMESPACE)
    const services = withConfigHashes(listServices(release)).map((service) => ({ ...service, limits: {} }))
    const declaredServices = new Set(services.map(({ name }) => name))
    const planned = planProject({ shared: [], services }, state, { declaredServices, removeOrphans: true })
    const compose = toComposePlan(planned)
    const apply = withoutUnchangedContent({ plan: compose, manifests: planned.manifests }).map(({ object }) => object)
    const command = { defaultNamespace: NAMESPACE, sources: [], compose }
    return { project: NAMESPACE, steps: [{ name: 'compose', apply }], command }
  },
}

function listServices(release: Release): MappedService[] {
  const buildService = (kind: WorkloadKind, name: string, ...dependsOn: ServiceDependency[]): MappedService => {
    const labels = serviceLabels(NAMESPACE, name)
    const metadata = { name, namespace: NAMESPACE, labels }
    const dnsName = { apiVersion: 'v1', kind: 'Service', metadata, spec: { clusterIP: 'None', selector: labels } }
    const objects = kind === 'Job' ? [] : [dnsName]
    return { name, workload: buildWorkload(kind, name, labels, release), objects, dependsOn }
  }
  const condition = 'service_completed_successfully'
  const common = [
    buildService('Job', 'migrate'),
    buildService('Deployment', 'web', { service: 'migrate', condition, required: true, restart: false }),
  ]
  if (release.version === 2) return [...common, buildService('StatefulSet', 'worker')]
  return [...common, buildService('Deployment', 'worker'), buildService('Deployment', 'legacy')]
}

/** Follows `toDeployment`, which needs the session of a command. */
function toComposePlan(planned: ProjectPlan): ComposePlan {
  const { state, manifests, services, obsolete } = planned
  const indexOf = (manifest: Manifest): number => manifests.indexOf(manifest)
  const uidsOf = (objects: readonly Listed[]): string[] => objects.map(({ object }) => object.metadata.uid ?? '')
  const deployed = new Set(state.own.map(({ object }) => objectKey(object)))
  const unchanged = manifests.filter(({ object }) => object.kind === 'Service' && deployed.has(objectKey(object)))
  const { before, after, afterFailure } = planHistory(readHistory(state), planned, [], new Date())
  return {
    project: NAMESPACE,
    origin: 'tenant',
    stateDigest: digestState(state),
    unchanged: unchanged.map(indexOf),
    shared: [],
    services: services.map(({ name, workload, resources, dependsOn, replaced }) => ({
      name,
      workload: indexOf(workload),
      resources: resources.map(indexOf),
      dependsOn: dependsOn.map(({ service, condition, required }) => ({ service, condition, required })),
      limits: {},
      replaced: uidsOf(replaced),
    })),
    obsolete: uidsOf(obsolete),
    wait: true,
    isRollback: false,
    pins: { set: {}, remove: [], previous: {}, isOptional: true },
    history: {
      before: before && toHistorySecret(state, before),
      after: toHistorySecret(state, after),
      afterFailure: afterFailure && toHistorySecret(state, afterFailure),
    },
    supersededSecrets: [],
  }
}
