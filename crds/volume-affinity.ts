/** Which machines can use a PersistentVolume. */
import type { PersistentVolume } from './core/index.ts'
import { nodeLabels } from './core/node-labels.ts'
import { selects } from './label-selector.ts'
import type { Machine } from './machine.ts'

/** Whether the machine satisfies the volume's node affinity. An empty term matches no machine. */
export function isReachableFrom({ spec }: Readonly<PersistentVolume>, machine: Readonly<Machine>): boolean {
  const terms = spec.nodeAffinity?.required?.nodeSelectorTerms
  if (terms === undefined) return true
  return terms.some(
    ({ matchExpressions = [], matchFields = [] }) =>
      matchExpressions.length + matchFields.length > 0 &&
      selects({ matchExpressions }, nodeLabels(machine)) &&
      selects({ matchExpressions: matchFields }, { 'metadata.name': machine.metadata.name }),
  )
}
