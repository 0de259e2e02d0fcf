/** Reviews planned rollouts with the real admission plugins, quotas and scheduler rules. It writes nothing. */

import { randomUUID } from 'node:crypto'
import { WAIT_FOR_FIRST_CONSUMER } from '../../controllers/persistent-volumes/matching.ts'
import type { Storage } from '../../controllers/scheduler/volume-claims.ts'
import { limitsOf } from '../../controllers/workloads/deployment/sizes.ts'
import { AUTHENTICATED_GROUP, CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { BINDING_MODE, DIRECTORY_PROVISIONER } from '../../crds/keys/volumes.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { selects } from '../../crds/kind/label-selector.ts'
import { type Deployment, PersistentVolumeClaim, Pod, ReplicaSet } from '../../crds/kubernetes/index.ts'
import { PROVISIONER_ANNOTATION } from '../../crds/machine/volume-directories.ts'
import { COMMAND_USER_AGENT } from '../../lib/client/client-config.ts'
import type { RolloutReview, RolloutVerdict } from '../../lib/domain/server-api/rollout-review.ts'
import { findUnmountedData } from '../../lib/domain/workloads/container-files.ts'
import { controllerUid, ownerReference } from '../../lib/domain/workloads/owner-references.ts'
import { isActive } from '../../lib/domain/workloads/pod-state.ts'
import { isCountedAsActive, isDeletedOrAbandoned } from '../../lib/domain/workloads/replacement.ts'
import { QuotaLedger } from '../admission/quota/ledger.ts'
import { listStored } from '../admission/visible-objects.ts'
import type { StoreView } from '../dry-run/predictor.ts'
import { storageIn } from '../dry-run/simulator.ts'
import { createSimulatorCache } from '../dry-run/simulator-cache.ts'
import { StatusError } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import type { WriteOptions } from '../registry/writes.ts'
import { type Query, type Rollout, WORKLOAD_KINDS } from './query.ts'
import { type Replacement, simulateRollouts } from './simulate.ts'

export type Reviewer = (namespace: string, query: Query) => Promise<RolloutReview>

/** Policies must see the user who will create the pods. The quotas are charged in the simulation. */
const AS_CONTROLLER: WriteOptions = {
  author: { user: CONTROLLERS_USER, groups: [AUTHENTICATED_GROUP] },
  // Lets the stand-in for a missing namespace accept the names of that namespace's builds.
  client: COMMAND_USER_AGENT,
  ignoresQuotaUsage: true,
}

export function createReviewer(registry: Registry, store: StoreView): Reviewer {
  const withSimulator = createSimulatorCache()
  return async (namespace, { rollouts, claims, removed }) => {
    await registry.cacheSync.ensure()
    const [storage, admitted] = await Promise.all([
      withNewClaims(registry, namespace, claims, storageIn(store)),
      Promise.all(rollouts.map(async (rollout) => ({ rollout, pod: await admitPod(registry, namespace, rollout) }))),
    ])
    const verdicts = await withSimulator(store, (simulator): RolloutVerdict[] => {
      const pods = listStored<Pod>(registry, Pod, namespace)
      const replacements = admitted.map(({ rollout, pod }) => planReplacement(rollout, pod, pods))
      const recreated = rollouts.filter(({ mode }) => mode === 'recreate').map(({ podLabels }) => podLabels)
      const gone = new Set([
        ...pods.filter(isDeletedOrAbandoned),
        ...removed.flatMap((labels) => selectPods(pods, labels)),
        ...recreated.flatMap((labels) => selectPods(pods, labels)).filter((pod) => !isActive(pod)),
      ])
      const quotas = new QuotaLedger(registry, namespace)
      return simulateRollouts(simulator, { replacements, gone: [...gone], quotas, storage })
    })
    return { verdicts }
  }
}

function selectPods(pods: readonly Pod[], matchLabels: Rollout['podLabels']): Pod[] {
  return pods.filter((pod) => controllerUid(pod) !== undefined && selects({ matchLabels }, pod.metadata.labels ?? {}))
}

function planReplacement(rollout: Rollout, pod: Replacement['pod'], pods: readonly Pod[]): Replacement {
  const { workload, podLabels, mode, after, completes } = rollout
  const { desired, unavailable } = readLimits(workload)
  // Controllers delete unscheduled pods first.
  const existing = selectPods(pods, podLabels)
    .filter(isCountedAsActive)
    .toSorted((first, second) => Number(Boolean(first.spec.nodeName)) - Number(Boolean(second.spec.nodeName)))
  const keptCount = mode === 'scale' ? Math.min(desired, existing.length) : 0
  // Whatever its strategy, the only pod of a service stops before its successor can have its VOLUME data.
  const stopsFirst = desired === 1 && existing.some(findUnmountedData)
  return {
    name: workload.metadata.name,
    pod,
    count: desired - keptCount,
    oldPods: existing.slice(0, existing.length - keptCount),
    minRunning: mode === 'update' && !stopsFirst ? Math.max(0, desired - unavailable) : 0,
    after,
    completes,
  }
}

function readLimits(workload: Rollout['workload']): Record<'desired' | 'unavailable', number> {
  const { replicas = 1, parallelism = 1, completions = parallelism, suspend } = workload.spec
  if (workload.kind === 'Deployment') return limitsOf(workload as Deployment)
  if (workload.kind === 'StatefulSet') return { desired: replicas, unavailable: 1 }
  const desired = suspend ? 0 : Math.min(parallelism, completions)
  return { desired, unavailable: desired }
}

async function admitPod(registry: Registry, namespace: string, { workload }: Rollout): Promise<Replacement['pod']> {
  const { name } = workload.metadata
  const { template } = workload.spec
  const { apiVersion, kind } = workload.kind === 'Deployment' ? ReplicaSet : WORKLOAD_KINDS[workload.kind]
  const ownerReferences = [ownerReference({ apiVersion, kind, metadata: { name, uid: randomUUID() } })]
  const metadata = { ...template.metadata, generateName: `${name}-`, ownerReferences }
  try {
    return await dryRunCreate<Pod>(registry, Pod, namespace, { metadata, spec: template.spec }, AS_CONTROLLER)
  } catch (error) {
    if (!(error instanceof StatusError)) throw error
    // The pod's generated name means nothing to the user.
    return { cause: 'Admission', message: error.message.replace(/^pods "[^"]*" is forbidden: /, '') }
  }
}

async function withNewClaims(
  registry: Registry,
  namespace: string,
  claims: Query['claims'],
  stored: Storage,
): Promise<Storage> {
  const added = new Map<string, PersistentVolumeClaim>()
  for (const claim of claims) {
    const key = `${namespace}/${claim.metadata.name}`
    if (!stored.claims.get(key)) added.set(key, await dryRunCreate(registry, PersistentVolumeClaim, namespace, claim))
  }
  return { ...stored, claims: { get: (key) => assumeProvisioner(stored.claims.get(key) ?? added.get(key)) } }
}

/** The scheduler waits until the binder has described a claim's class. Until then, the built-in class is assumed. */
function assumeProvisioner(claim: PersistentVolumeClaim | undefined): PersistentVolumeClaim | undefined {
  if (claim === undefined) return undefined
  const assumed = { [PROVISIONER_ANNOTATION]: DIRECTORY_PROVISIONER, [BINDING_MODE]: WAIT_FOR_FIRST_CONSUMER }
  return { ...claim, metadata: { ...claim.metadata, annotations: { ...assumed, ...claim.metadata.annotations } } }
}

/** Returns the object as it would be stored. */
async function dryRunCreate<T>(
  registry: Registry,
  kind: Kind,
  namespace: string,
  { metadata, spec }: Readonly<Record<'metadata' | 'spec', object>>,
  options: WriteOptions = {},
): Promise<T> {
  const object = { apiVersion: kind.apiVersion, kind: kind.kind, metadata: { name: '', ...metadata, namespace }, spec }
  const { bytes } = await registry.create(kind, namespace, object as ApiObject, { ...options, dryRun: true })
  return JSON.parse(bytes.toString()) as T
}
