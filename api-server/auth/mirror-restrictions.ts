/**
 * Restricts the mirrors that a machine can create for its static pods and units. A mirror must be bound to the machine,
 * carry its name so that it cannot shadow another unit or template, and reference no other API objects.
 */

import { recordsAt } from '../../crds/kind/record.ts'
import { isMirror } from '../../crds/machine/mirror.ts'
import { podSources } from '../../lib/domain/workloads/pod-sources.ts'

/** The fields of a Pod or Unit that the checks read. */
interface Subject {
  readonly metadata?:
    | {
        readonly name?: string | undefined
        readonly annotations?: Record<string, string>
        readonly ownerReferences?: readonly { readonly kind: string; readonly name: string }[]
      }
    | undefined
  readonly spec?:
    | {
        readonly machineName?: string | undefined
        readonly nodeName?: string | undefined
        readonly serviceAccountName?: string | undefined
      }
    | undefined
}

export function isMirrorOn(machine: string, { metadata = {}, spec = {} }: Subject): boolean {
  return isMirror({ metadata }) && (spec.nodeName ?? spec.machineName) === machine
}

export function isAllowedMirror(machine: string, object: Subject): boolean {
  const { metadata: { name = '', ownerReferences = [] } = {}, spec = {} } = object
  const isPod = spec.nodeName !== undefined
  const hasMachineSuffix = isPod
    ? name.endsWith(`-${machine}`)
    : name.slice(0, name.lastIndexOf('.')).endsWith(`.${machine}`)
  const isOnlyOwner = ownerReferences.every((owner) => owner.kind === 'Machine' && owner.name === machine)
  return isMirrorOn(machine, object) && hasMachineSuffix && isOnlyOwner && !referencesOtherObjects(spec)
}

function referencesOtherObjects(spec: NonNullable<Subject['spec']>): boolean {
  const { configMaps, secrets } = podSources(spec)
  const ofUnit = recordsAt(spec, 'environment').filter(({ configMapKeyRef }) => configMapKeyRef)
  const credentials = recordsAt(spec, 'credentials')
  return [configMaps, secrets, ofUnit, credentials].some(({ length }) => length > 0) || Boolean(spec.serviceAccountName)
}
