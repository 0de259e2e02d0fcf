/** Finds the units and workloads that read a ConfigMap or Secret, and so are affected when it changes. */

import { UNITS_NAMESPACE } from '../../../../crds/group.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../../crds/kind/record.ts'
import { CONTAINER_LISTS } from '../../../../crds/kubernetes/pod/spec.ts'
import { isParent, parentUid } from '../../../../crds/unit/unit-set.ts'
import { DAEMON_SETS, DEPLOYMENTS, isOfType, STATEFUL_SETS, UNITS } from '../../../client/resources.ts'
import { equalsIgnoringNulls } from '../../../encoding/json.ts'
import { specOf } from '../../history/content.ts'
import { maxUnavailableOf } from '../../workloads/max-unavailable.ts'
import { podSources } from '../../workloads/pod-sources.ts'
import { warnIfForbidden } from '../client/forbidden.ts'
import { listObjects } from '../client/objects.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import type { Change } from './change.ts'

export interface Reader extends Reference {
  /** The changed objects that it reads only when it starts. */
  readonly readAtStart: readonly string[]
  /** False if its owner has held back updates. */
  readonly isRestartable: boolean
  /** How long its probes take to notice a changed file; 0 if it mounts none of the changed objects. */
  readonly detectionMs: number
}

/** Allows for the agent to update the files and report the result. */
const UPDATE_SLACK_MS = 3_000

export function isConfiguration({ type }: Pick<Change, 'type'>): boolean {
  return type.group === '' && (type.kind === 'ConfigMap' || type.kind === 'Secret')
}

export function changesValues(change: Change): boolean {
  const { before, after } = change
  const isSame = (field: string): boolean => equalsIgnoringNulls(before?.[field], after[field])
  return isConfiguration(change) && before !== undefined && !(isSame('data') && isSame('binaryData'))
}

/** Skips kinds that the caller may not list. */
export async function findReaders({ api, out, signal }: ApiSession, changes: readonly Change[]): Promise<Reader[]> {
  // A workload may have an optional reference to a new object.
  const changed = changes.filter((change) => (change.before ? changesValues(change) : isConfiguration(change)))
  const names = new Set(changed.map(formatReference))
  const readers: Reader[] = []
  for (const namespace of new Set(changed.map((change) => change.namespace))) {
    for (const type of [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ...(namespace === UNITS_NAMESPACE ? [UNITS] : [])]) {
      const list = await listObjects(api, type, { namespace, signal }).catch(
        warnIfForbidden({ out }, `${type.plural} that read the changed values are not checked`),
      )
      for (const object of list?.items ?? []) {
        const read = configurationOf(object).filter((name) => names.has(name))
        if (read.length === 0 || parentUid(object) !== undefined) continue
        const readAtStart = changed.filter((change) => isReadAtStart(object, change)).map(formatReference)
        const isMounted = configurationOf(object, 'live').some((name) => names.has(name))
        const { name, namespace } = object.metadata
        const detectionMs = isMounted ? detectionMsOf(object) : 0
        readers.push({ type, namespace, name, readAtStart, isRestartable: isRestartable(object), detectionMs })
      }
    }
  }
  return readers
}

/** Ignores the references to single keys that keep their values. */
function isReadAtStart(object: ApiObject, change: Change): boolean {
  const { before, after } = change
  const isChanged = (key: string): boolean =>
    ['data', 'binaryData'].some((field) => recordAt(before, field)?.[key] !== recordAt(after, field)?.[key])
  return configurationOf(object, 'start', isChanged).includes(formatReference(change))
}

function isRestartable(object: ApiObject): boolean {
  if (!isOfType(object, UNITS)) {
    const strategy = recordAt(object.spec, 'updateStrategy')
    return !specOf(object).paused && strategy?.type !== 'OnDelete' && !recordAt(strategy, 'rollingUpdate')?.partition
  }
  return !isParent(object) || maxUnavailableOf(object.spec.maxUnavailable, object.status?.desiredReplicas ?? 1) > 0
}

/** The ConfigMaps and Secrets of a unit, pod or workload as formatted references, optionally by when they are read. */
function configurationOf(
  object: ApiObject,
  when?: 'start' | 'live',
  includesKey: (key: string) => boolean = () => true,
): string[] {
  const format = (kind: string, names: readonly (string | undefined)[]): string[] =>
    names.flatMap((name) => (name ? [`${kind}/${object.metadata.namespace ?? UNITS_NAMESPACE}/${name}`] : []))
  if (isOfType(object, UNITS)) {
    const { environment = [], credentials = [] } = when === 'live' ? {} : object.spec
    const configMaps = environment.map(({ configMapKeyRef: ref }) =>
      ref && includesKey(ref.key) ? ref.name : undefined,
    )
    const secrets = credentials.map(({ secretKeyRef: ref }) => (includesKey(ref.key) ? ref.name : undefined))
    return [...new Set([...format('configmap', configMaps), ...format('secret', secrets)])]
  }
  const spec = podSpecOf(object)
  const mounts = containersOf(spec).flatMap((container) => recordsAt(container, 'volumeMounts'))
  // A subPath mount is a copy that is never updated.
  const mounted = (isCopy: boolean) =>
    recordsAt(spec, 'volumes').filter(({ name }) =>
      mounts.some((mount) => mount.name === name && Boolean(mount.subPath || mount.subPathExpr) === isCopy),
    )
  const isIncluded = ({ valueFrom }: Record<string, unknown>): boolean => {
    const ref = recordAt(valueFrom, 'configMapKeyRef') ?? recordAt(valueFrom, 'secretKeyRef')
    return ref !== undefined && includesKey(String(ref.key))
  }
  const containers = containersOf(spec).map((each) => ({ ...each, env: recordsAt(each, 'env').filter(isIncluded) }))
  const parts = { start: { containers, volumes: mounted(true) }, live: { volumes: mounted(false) } }
  const { configMaps, secrets } = podSources(when ? parts[when] : spec)
  return [...format('configmap', configMaps), ...format('secret', secrets)]
}

function podSpecOf(object: ApiObject): Record<string, unknown> {
  const owner = recordAt(recordAt(object.spec, 'jobTemplate'), 'spec') ?? object.spec
  return recordAt(recordAt(owner, 'template') ?? object, 'spec') ?? {}
}

function containersOf(spec: unknown): Record<string, unknown>[] {
  return CONTAINER_LISTS.flatMap((list) => recordsAt(spec, list))
}

function detectionMsOf(workload: ApiObject): number {
  const probes = containersOf(podSpecOf(workload)).flatMap((container) =>
    ['readinessProbe', 'livenessProbe']
      .map((field) => recordAt(container, field))
      .filter((probe) => probe !== undefined),
  )
  const seconds = probes.map(
    ({ periodSeconds = 10, failureThreshold = 3 }) => Number(periodSeconds) * Number(failureThreshold),
  )
  return Math.max(0, ...seconds) * 1_000 + UPDATE_SLACK_MS
}
