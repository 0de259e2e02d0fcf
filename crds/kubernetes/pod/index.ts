import { isDeepStrictEqual } from 'node:util'
import type { ApiObject, ObjectOf, Subresource, Verb, Violation } from '../../kind/kind.ts'
import { isRecord, type Json, recordAt, recordsAt } from '../../kind/record.ts'
import { UNIT_PODS } from '../../unit/unit-pod.ts'
import { checkRunAsUserUpdate } from '../rules/docker-annotations.ts'
import { defineBuiltIn } from '../shared/built-in.ts'
import { admitServiceAccount, preserveServiceAccount } from './account.ts'
import { applyAppArmorAnnotations, checkAppArmorUpdate } from './apparmor.ts'
import { warnAboutContainer } from './container.ts'
import {
  checkEphemeralContainers,
  EPHEMERAL,
  forbidEphemeralContainers,
  preserveEphemeralContainers,
} from './ephemeral.ts'
import { checkPodFields } from './field-rules.ts'
import { mergeLabelKeys } from './label-keys.ts'
import { applyPodDefaults } from './pod-defaults.ts'
import { applyPodResourceDefaults } from './pod-resources.ts'
import { admitPriority, preservePriority } from './priority.ts'
import { checkResize, RESIZE } from './resize.ts'
import { applyPodSpecDefaults, CONTAINER_LISTS, checkPodSpec, checkQuantities, GRACE_SECONDS, PodSpec } from './spec.ts'
import { initialStatus, markScheduled, POD_COLUMNS, PodStatus } from './status.ts'
import { onlyTightensScheduling, withoutPlacement } from './update-rules.ts'

/** A subresource that the agent serves. */
function agentSubresource(name: string, kind: string, verbs: readonly Verb[]): Subresource {
  return { name, group: '', version: 'v1', kind, verbs }
}

export const Pod = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'Pod',
  plural: 'pods',
  shortNames: ['po'],
  categories: ['all'],
  returnsDeletedObject: true,
  scope: 'Namespaced',
  status: true,
  generation: true,
  description: 'A group of containers that run together on one machine.',
  selectableFields: [
    'spec.nodeName',
    'spec.restartPolicy',
    'spec.schedulerName',
    'spec.serviceAccountName',
    'spec.hostNetwork',
    'status.phase',
    'status.podIP',
    'status.nominatedNodeName',
  ],
  subresources: [
    agentSubresource('attach', 'PodAttachOptions', ['create', 'get']),
    { name: 'binding', group: '', version: 'v1', kind: 'Binding', verbs: ['create'] },
    EPHEMERAL,
    { name: 'eviction', group: 'policy', version: 'v1', kind: 'Eviction', verbs: ['create'] },
    agentSubresource('exec', 'PodExecOptions', ['create', 'get']),
    agentSubresource('log', 'Pod', ['get']),
    agentSubresource('portforward', 'PodPortForwardOptions', ['create', 'get']),
    agentSubresource('proxy', 'PodProxyOptions', ['create', 'delete', 'get', 'patch', 'update']),
    RESIZE,
  ],
  mirror: UNIT_PODS,
  graceSeconds: (pod, requested) => {
    const { spec = {}, status = {} } = pod as {
      spec?: { nodeName?: string; terminationGracePeriodSeconds?: number }
      status?: { phase?: string }
    }
    // An unbound or terminated pod has nothing to stop, so it needs no grace period.
    if (!spec.nodeName || status.phase === 'Succeeded' || status.phase === 'Failed') return 0
    return requested ?? spec.terminationGracePeriodSeconds ?? GRACE_SECONDS
  },
  fields: () => ({ spec: PodSpec, status: PodStatus.optional() }),
  columns: POD_COLUMNS,
  applyDefaults: completePod,
  resolveRelated: (pod, related) => admitPriority(pod, related) ?? admitServiceAccount(pod, related),
  check: checkPod,
  ratcheted: checkPodFields,
  warn: warnAboutPod,
})
export type Pod = ObjectOf<typeof Pod>

function completePod(object: ApiObject, previous: ApiObject | undefined): void {
  const { spec } = object
  const before = recordAt(previous, 'spec')
  if (isRecord(spec) && before) {
    preserveServiceAccount(spec, before)
    preservePriority(spec, before)
  }
  if (isRecord(spec)) {
    applyPodSpecDefaults(spec)
    applyPodDefaults(spec)
    applyPodResourceDefaults(spec, before)
    preserveEphemeralContainers(spec, before)
    applyAppArmorAnnotations(object, previous)
    mergeLabelKeys(object, previous)
  }
  if (before && !before.nodeName && recordAt(object, 'spec')?.nodeName) markScheduled(object, new Date())
  object.status ??= initialStatus(object)
}

function checkPod(object: ApiObject, previous: ApiObject | undefined, by?: string): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  const userChange = previous ? checkRunAsUserUpdate(object, previous) : []
  return [...checkPodSpec(spec), ...userChange, ...checkChange(object, previous, by)]
}

function checkChange(object: ApiObject, previous: ApiObject | undefined, by: string | undefined): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  if (previous === undefined)
    return [...checkQuantities(spec), ...forbidEphemeralContainers(spec, 'cannot be set on create')]
  if (by === 'binding') return []
  if (by === RESIZE.name) return [...checkQuantities(spec), ...checkResize(object, previous)]
  if (by === EPHEMERAL.name) return checkEphemeralContainers(spec, recordAt(previous, 'spec'))
  return [...checkAppArmorUpdate(object, previous), ...checkUpdate(object, previous)]
}

function warnAboutPod({ spec }: ApiObject): string[] {
  return CONTAINER_LISTS.flatMap((list) =>
    recordsAt(spec, list).flatMap((container, at) => warnAboutContainer(container, `spec.${list}[${at}]`)),
  )
}

const REFUSED =
  'pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)'

/** Only a few fields of a pod's spec are mutable. */
function checkUpdate(object: ApiObject, previous: ApiObject): Violation[] {
  const [next, before] = [recordAt(object, 'spec') ?? {}, recordAt(previous, 'spec') ?? {}]
  if (isDeepStrictEqual(next, before)) return []
  const counts = ['containers', 'initContainers'].filter(
    (list) => recordsAt(next, list).length !== recordsAt(before, list).length,
  )
  if (counts.length > 0)
    return counts.map((list) => ({
      path: ['spec', list],
      message: `pod updates may not add or remove ${list === 'containers' ? '' : 'init '}containers`,
      reason: 'FieldValueForbidden',
    }))
  return [...checkFixed(next, before), ...checkDeadline(next, before), ...checkTolerations(next, before)]
}

function checkFixed(next: Json, before: Json): Violation[] {
  const isReleased = recordsAt(before, 'schedulingGates').length > 0 && onlyTightensScheduling(next, before)
  const fixed = (spec: Json) => fixedPart(isReleased ? withoutPlacement(spec) : spec)
  if (isDeepStrictEqual(fixed(next), fixed(before))) return []
  return [{ path: ['spec'], message: REFUSED, reason: 'FieldValueForbidden' }]
}

function fixedPart(spec: Json): Json {
  const { activeDeadlineSeconds: _deadline, tolerations: _tolerations, ...rest } = spec
  const fixed: Json = { ...rest }
  for (const list of ['containers', 'initContainers'])
    if (fixed[list] !== undefined)
      fixed[list] = recordsAt(spec, list).map(({ image: _image, ...container }) => container)
  return fixed
}

function checkDeadline({ activeDeadlineSeconds: next }: Json, { activeDeadlineSeconds: before }: Json): Violation[] {
  if (before === undefined || (next !== undefined && Number(next) <= Number(before))) return []
  const message =
    next === undefined
      ? 'must not update from a positive integer to nil value'
      : `must be less than or equal to previous value ${before}`
  return [{ path: ['spec', 'activeDeadlineSeconds'], value: next ?? '', message }]
}

function checkTolerations(next: Json, before: Json): Violation[] {
  const identity = ({ key, operator, value, effect }: Json) => JSON.stringify([key, operator, value, effect])
  const now = new Set(recordsAt(next, 'tolerations').map(identity))
  const lost = recordsAt(before, 'tolerations').some((one) => !now.has(identity(one)))
  return lost
    ? [
        {
          path: ['spec', 'tolerations'],
          message: 'existing toleration can not be modified except its tolerationSeconds',
          reason: 'FieldValueForbidden',
        },
      ]
    : []
}
