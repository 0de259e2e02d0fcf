/** Which machines can use a PersistentVolume. */

import { selects } from '../kind/label-selector.ts'
import type { PersistentVolume } from '../kubernetes/index.ts'
import { nodeLabels } from '../kubernetes/node-labels.ts'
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
