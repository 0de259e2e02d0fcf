/** LimitRange: defaults for the resources of a new pod's containers, and bounds for containers, pods and volume claims. */
import { PersistentVolumeClaim, Pod } from '../../crds/index.ts'
import { type Amounts, amountOf, amountsOf, formatAmount } from '../../crds/kind/amounts.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { isRecord, type Json, recordAt, recordsAt } from '../../crds/kind/record.ts'
import { RESIZE } from '../../crds/kubernetes/pod/resize.ts'
import { qosClass } from '../../crds/kubernetes/pod/status.ts'
import { LimitRange } from '../../crds/kubernetes/quota.ts'
import { setDefaults } from '../../crds/kubernetes/shared/built-in.ts'
import { podAmounts } from '../../lib/domain/workloads/pod-requests.ts'
import { type AdmissionPlugin, type AdmissionRequest, rejection } from '../registry/admission.ts'
import type { PluginContext } from './dynamic/context.ts'
import { ActiveObjects } from './stored-policies.ts'

interface Resources {
  readonly requests: Amounts
  readonly limits: Amounts
}

const ANNOTATION = 'kubernetes.io/limit-ranger'
const CONTAINER_LISTS = { containers: 'container', initContainers: 'init container' }

export function limitRange({ registry, inactiveMigration }: PluginContext): AdmissionPlugin {
  const ranges = new ActiveObjects(registry, LimitRange, ({ spec }) => recordsAt(spec, 'limits'))
  const limitsFor = async ({ namespace }: AdmissionRequest) => {
    await inactiveMigration.complete()
    return ranges.list(namespace).flat()
  }
  return {
    // The resources of a pod change only in a resize, and a claim can only grow.
    handles: (kind, { operation, options }) =>
      !ranges.isEmpty &&
      ((kind.key === Pod.key && (operation === 'CREATE' || options.viaSubresource === RESIZE.name)) ||
        (kind.key === PersistentVolumeClaim.key && operation !== 'DELETE')),
    mutate: async (object, request) => {
      if (request.kind.key === Pod.key && request.operation === 'CREATE')
        applyDefaults(object, await limitsFor(request))
    },
    validate: async (object, request) => {
      const { kind, previous } = request
      const check = kind.key === Pod.key ? checkPod : checkClaim
      const limits = await limitsFor(request)
      // A claim that predates the LimitRange must still be bound and finalized. Such a pod can be resized in other respects.
      const tolerated = new Set(previous && limits.flatMap((limit) => check(previous, limit)))
      const errors = [...new Set(limits.flatMap((limit) => check(object, limit)))].filter(
        (error) => !tolerated.has(error),
      )
      if (errors.length > 0)
        throw rejection(kind, object, errors.length > 1 ? `[${errors.join(', ')}]` : errors.join(''))
    },
  }
}

function applyDefaults(pod: ApiObject, limits: readonly Json[]): void {
  const spec = recordAt(pod, 'spec') ?? {}
  const notes: string[] = []
  for (const limit of limits.filter(({ type }) => type === 'Container'))
    for (const [list, label] of Object.entries(CONTAINER_LISTS))
      for (const container of recordsAt(spec, list)) {
        const note = (names: string[], what: string) =>
          names.length > 0 && notes.push(`${names.join(', ')} ${what} for ${label} ${container.name}`)
        note(fillResources(container, 'requests', recordAt(limit, 'defaultRequest')), 'request')
        note(fillResources(container, 'limits', recordAt(limit, 'default')), 'limit')
      }
  if (notes.length === 0) return
  pod.metadata.annotations = {
    ...pod.metadata.annotations,
    [ANNOTATION]: `LimitRanger plugin set: ${notes.join('; ')}`,
  }
  if (isRecord(pod.status)) pod.status.qosClass = qosClass(spec)
}

/** Returns the names of the resources that were missing. */
function fillResources(container: Json, field: string, defaults: Json = {}): string[] {
  const missing = Object.keys(defaults).filter(
    (name) => recordAt(recordAt(container, 'resources'), field)?.[name] === undefined,
  )
  if (missing.length === 0) return missing
  setDefaults(container, { resources: {} })
  setDefaults(recordAt(container, 'resources'), { [field]: {} })
  setDefaults(recordAt(recordAt(container, 'resources'), field), defaults)
  return missing.sort()
}

function resourcesOf(owner: unknown): Resources {
  const resources = recordAt(owner, 'resources')
  return { requests: amountsOf(recordAt(resources, 'requests')), limits: amountsOf(recordAt(resources, 'limits')) }
}

function checkPod(pod: ApiObject, limit: Json): string[] {
  const spec = recordAt(pod, 'spec')
  if (limit.type === 'Pod')
    return checkBounds(limit, { requests: podAmounts({ spec }, 'requests'), limits: podAmounts({ spec }, 'limits') })
  if (limit.type !== 'Container') return []
  return Object.keys(CONTAINER_LISTS).flatMap((list) =>
    recordsAt(spec, list).flatMap((container) => checkBounds(limit, resourcesOf(container))),
  )
}

/** Only the request of a claim is bounded. */
function checkClaim({ spec }: ApiObject, { type, min, max }: Json): string[] {
  const { requests } = resourcesOf(spec)
  return type === PersistentVolumeClaim.kind
    ? checkBounds({ type, min, max }, { requests, limits: new Map() }, 'request')
    : []
}

/** `capped` is the value that must be present for a maximum to be enforceable. */
function checkBounds(limit: Json, { requests, limits }: Resources, capped: 'request' | 'limit' = 'limit'): string[] {
  const valuesOf = (name: string) => ({ request: requests.get(name), limit: limits.get(name) })
  const check = (
    field: string,
    word: string,
    required: 'request' | 'limit',
    violates: (value: bigint, bound: bigint) => boolean,
  ) =>
    Object.entries(recordAt(limit, field) ?? {}).flatMap(([name, bound]) => {
      const values = valuesOf(name)
      const rule = `${word} ${name} usage per ${limit.type} is ${bound}`
      if (values[required] === undefined) return [`${rule}.  No ${required} is specified`]
      const sides = [required, required === 'limit' ? 'request' : 'limit'] as const
      const side = sides.find((one) => values[one] !== undefined && violates(values[one], amountOf(bound)))
      return side ? [`${rule}, but ${side} is ${formatAmount(name, values[side] ?? 0n)}`] : []
    })
  const ratios = Object.entries(recordAt(limit, 'maxLimitRequestRatio') ?? {}).flatMap(([name, bound]) => {
    const values = valuesOf(name)
    const rule = `${name} max limit to request ratio per ${limit.type} is ${bound}`
    if (!values.request || !values.limit) {
      const side = values.request ? 'limit' : 'request'
      return [`${rule}, but no ${side} is specified or ${side} is 0`]
    }
    const isWithin = values.limit * amountOf(1) <= amountOf(bound) * values.request
    return isWithin
      ? []
      : [`${rule}, but provided ratio is ${(Number(values.limit) / Number(values.request)).toFixed(6)}`]
  })
  return [
    ...check('min', 'minimum', 'request', (value, bound) => value < bound),
    ...check('max', 'maximum', capped, (value, bound) => value > bound),
    ...ratios,
  ]
}
