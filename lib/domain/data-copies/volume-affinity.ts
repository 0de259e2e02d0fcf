/** Which machines can use a PersistentVolume. */

import { PINNED_TO, SHARED_PATH } from '../../../crds/keys/volumes.ts'
import { selects } from '../../../crds/kind/label-selector.ts'
import type { PersistentVolume } from '../../../crds/kubernetes/index.ts'
import { nodeLabels } from '../../../crds/kubernetes/node-labels.ts'
import type { Machine } from '../../../crds/machine/machine.ts'

type Affinity = NonNullable<PersistentVolume['spec']['nodeAffinity']>
type Terms = NonNullable<Affinity['required']>['nodeSelectorTerms']

const NAME_KEYS: readonly string[] = ['metadata.name', 'kubernetes.io/hostname']

export function isDeclaredShared({ metadata }: Readonly<PersistentVolume>): boolean {
  return metadata.annotations?.[SHARED_PATH] === 'true'
}

export function pinnedMachine(volume: Readonly<PersistentVolume>): string | undefined {
  return isDeclaredShared(volume) ? undefined : volume.metadata.annotations?.[PINNED_TO]
}

/** The machine that the node affinity names. Any other affinity, such as `disk=ssd`, can match a further one at any time. */
export function namedMachine({ spec }: Readonly<PersistentVolume>): string | undefined {
  const [term, ...otherTerms] = spec.nodeAffinity?.required?.nodeSelectorTerms ?? []
  if (term === undefined || otherTerms.length > 0) return undefined
  const requirements = [...(term.matchExpressions ?? []), ...(term.matchFields ?? [])]
  const naming = requirements.find(
    ({ key, operator, values }) => NAME_KEYS.includes(key) && operator === 'In' && values?.length === 1,
  )
  return naming?.values?.[0]
}

/** The only machine that can use a `local` or `hostPath` volume. Undefined for other types. */
export function userVolumeMachine(volume: Readonly<PersistentVolume>): string | undefined {
  const isUserVolume = (volume.spec.local ?? volume.spec.hostPath) !== undefined
  return isUserVolume ? (pinnedMachine(volume) ?? namedMachine(volume)) : undefined
}

/** The terms of the node affinity, narrowed to the pinned machine. Undefined if every machine can use the volume. */
export function affinityTerms(volume: Readonly<PersistentVolume>): Terms | undefined {
  const terms = volume.spec.nodeAffinity?.required?.nodeSelectorTerms
  const machineName = pinnedMachine(volume)
  if (machineName === undefined) return terms
  const pin = { key: 'metadata.name', operator: 'In' as const, values: [machineName] }
  if (terms === undefined) return [{ matchFields: [pin] }]
  return terms.map((term) => ({ ...term, matchFields: [...(term.matchFields ?? []), pin] }))
}

/** Whether the machine satisfies the volume's `affinityTerms`. An empty term matches no machine. */
export function isReachableFrom(volume: Readonly<PersistentVolume>, machine: Readonly<Machine>): boolean {
  const terms = affinityTerms(volume)
  if (terms === undefined) return true
  return terms.some(
    ({ matchExpressions = [], matchFields = [] }) =>
      matchExpressions.length + matchFields.length > 0 &&
      selects({ matchExpressions }, nodeLabels(machine)) &&
      selects({ matchExpressions: matchFields }, { 'metadata.name': machine.metadata.name }),
  )
}
