/**
 * Pod Security Admission. A namespace's labels select a standard for each mode: `enforce` rejects pods, `warn` adds a
 * Warning header, and `audit` annotates the audit log. Workload templates are only warned about and audited.
 */

import { setImmediate as nextTurn } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { INACTIVE } from '../../../crds/keys/server.ts'
import { activationCommand, isInactive } from '../../../crds/kind/inactive.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { Namespace } from '../../../crds/kubernetes/namespace.ts'
import { Pod } from '../../../crds/kubernetes/pod/index.ts'
import { hasTemplate, templateOf } from '../../../crds/kubernetes/pod/template.ts'
import { ENFORCE_LABEL, POD_SECURITY } from '../../../lib/domain/workloads/pod-security.ts'
import type { RunningMigration } from '../../migrations/migration.ts'
import { type AdmissionPlugin, type AdmissionRequest, rejection } from '../../registry/admission.ts'
import { objectOf } from '../../registry/entry.ts'
import { invalid } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { markInactive } from '../mark-inactive.ts'
import { plural } from './check.ts'
import { containersOf, evaluate, type PodLike } from './evaluate.ts'
import { isStricter, policyOf, type Standard, standardText } from './policy.ts'

const NAMESPACE = Namespace as Kind
/** A message names every container, and an audit log entry must stay small. */
const MAX_ANNOTATION_LENGTH = 4_096

export const INACTIVE_NAMESPACES_MIGRATION = markInactive(
  'pod-security-namespaces-inactive',
  NAMESPACE,
  ({ metadata }) => metadata.labels?.[ENFORCE_LABEL] !== undefined,
)

/** `marking` must be complete before a label is enforced or set, or it could not distinguish old and new labels. */
export function podSecurity(registry: Registry, marking: RunningMigration): AdmissionPlugin {
  return {
    handles: (kind) => kind.key === Pod.key || kind.key === Namespace.key || hasTemplate(kind),
    validate: async (object, request) => {
      const isNamespace = request.kind.key === Namespace.key
      const pod = isNamespace ? undefined : podToEvaluate(object, request)
      if (!isNamespace && pod === undefined) return
      await marking.complete()
      if (pod === undefined) return await validateNamespace(registry, object, request)
      // The label may have been set through another server a moment ago.
      await registry.cacheSync.ensure()
      const entry = registry.find({ kind: NAMESPACE, namespace: undefined, name: request.namespace ?? '' })
      if (entry === undefined) return
      const isLabeled = Object.keys(entry.labels ?? {}).some((key) => key.startsWith(POD_SECURITY))
      const violation = isLabeled ? applyPolicy(objectOf(entry), pod, request) : undefined
      if (violation !== undefined) throw rejection(request.kind, object, `violates ${violation}`)
    },
  }
}

/** Undefined for writes that cannot start new code, so that a running pod can always be labeled, bound and finalized. */
function podToEvaluate(object: ApiObject, { kind, previous, subresource }: AdmissionRequest): PodLike | undefined {
  if (kind.key !== Pod.key) {
    const template = subresource === undefined ? templateOf(object) : undefined
    return template?.spec === undefined ? undefined : (template as unknown as PodLike)
  }
  const images = (pod: ApiObject) => containersOf((pod as Pod).spec).map(({ name, image }) => [name, image])
  return previous && isDeepStrictEqual(images(previous), images(object)) ? undefined : (object as Pod)
}

/** Warns and audits. Returns the violation for which the pod must be rejected, if any. */
function applyPolicy({ metadata }: ApiObject, pod: PodLike, request: AdmissionRequest): string | undefined {
  const policy = policyOf(metadata.labels)
  const isPod = request.kind.key === Pod.key
  const annotate = (key: string, value: string) =>
    request.annotate(`${POD_SECURITY}${key}`, value.slice(0, MAX_ANNOTATION_LENGTH))
  const errors = policy.errors.map(({ field, message }) => `${field}: ${message}`)
  if (errors.length > 0) annotate('error', `Failed to parse policy: ${errors.join(', ')}`)
  const audited = violationOf(policy.audit, pod)
  if (audited !== undefined) annotate('audit-violations', `would violate ${audited}`)
  const isActive = !isInactive(metadata)
  if (isPod && isActive) annotate('enforce-policy', standardText(policy.enforce))
  const enforced = isPod || !isActive ? violationOf(policy.enforce, pod) : undefined
  if (isActive && enforced !== undefined) return enforced
  for (const violation of new Set([enforced, violationOf(policy.warn, pod)]))
    if (violation !== undefined) request.warn(`would violate ${violation}`)
  if (enforced !== undefined) request.warn(inactiveWarning(metadata.name))
  return undefined
}

function violationOf(standard: Standard, pod: PodLike): string | undefined {
  const failures = evaluate(standard, pod).map(({ reason, detail }) => `${reason} (${detail})`)
  return failures.length === 0 ? undefined : `PodSecurity "${standardText(standard)}": ${failures.join(', ')}`
}

function inactiveWarning(namespace: string): string {
  return `PodSecurity is not enforced in namespace "${namespace}" because of its ${INACTIVE} annotation; to enforce it, run: ${activationCommand(`namespace/${namespace}`)}`
}

async function validateNamespace(
  registry: Registry,
  { metadata }: ApiObject,
  request: AdmissionRequest,
): Promise<void> {
  const stored = request.previous?.metadata
  const [policy, before] = [policyOf(metadata.labels), policyOf(stored?.labels)]
  const errors = policy.errors.filter((error) => !before.errors.some((known) => isDeepStrictEqual(known, error)))
  if (errors.length > 0) throw invalid(NAMESPACE, metadata.name, errors)
  const { enforce } = policy
  if (enforce.level === 'privileged') return
  const isChanged = !isDeepStrictEqual(enforce, before.enforce)
  const wasInactive = stored !== undefined && isInactive(stored)
  if (isInactive(metadata) && (isChanged || !wasInactive)) request.warn(inactiveWarning(metadata.name))
  const isTightened = isStricter(enforce, before.enforce) || enforce.minor !== before.enforce.minor
  if (stored && (isTightened || (wasInactive && !isInactive(metadata))))
    for (const warning of await existingPodWarnings(registry, metadata.name, enforce)) request.warn(warning)
}

const MAX_PODS = 3_000
/** Pods evaluated before yielding to the event loop. */
const BATCH = 100

/** Warnings about the pods that already exist when a namespace's enforced level changes. The pods keep running. */
async function existingPodWarnings(registry: Registry, namespace: string, standard: Standard): Promise<string[]> {
  const entries = [...registry.feed.cache(Pod as Kind).entries.from('', `${namespace}/`)]
  const groups = new Map<string, { readonly first: string; others: number }>()
  for (const [at, entry] of entries.slice(0, MAX_PODS).entries()) {
    if (at % BATCH === BATCH - 1) await nextTurn()
    const reasons = evaluate(standard, objectOf(entry) as Pod)
      .map(({ reason }) => reason)
      .join(', ')
    const group = groups.get(reasons)
    if (group) group.others++
    else if (reasons !== '') groups.set(reasons, { first: entry.name, others: 0 })
  }
  const lines = [...groups].map(([reasons, { first, others }]) =>
    others === 0 ? `${first}: ${reasons}` : `${first} (and ${others} other ${plural(others, 'pod')}): ${reasons}`,
  )
  const partial = `new PodSecurity enforce level only checked against the first ${MAX_PODS} of ${entries.length} existing pods`
  const heading = `existing pods in namespace "${namespace}" violate the new PodSecurity enforce level "${standardText(standard)}"`
  return [...(entries.length > MAX_PODS ? [partial] : []), ...(lines.length > 0 ? [heading] : []), ...lines.toSorted()]
}
