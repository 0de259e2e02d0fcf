import { findUnmetRequirement, type Selector, selects } from '../../../crds/kind/label-selector.ts'
import { createRule, type Filter, type Host } from './rule.ts'

/** spec.placement.machineSelector: all labels and expressions must match. */
export const machineSelector = createRule({
  name: 'machineSelector',
  isMachineOnly: true,
  requiredDuringExecution: true,
  constraint: ({ placement }) => placement.machineSelector,
  filter: (selector) =>
    selector && {
      rejects: ({ labels }) => !selects(selector, labels),
      explain: (host) => explainMissingLabel(selector, host, 'machineSelector'),
    },
})

/** Built-in labels, which users should not be advised to change. */
const BUILT_IN_LABEL = /^(?:beta\.)?kubernetes\.io\/(?:arch|hostname|os)\b/

/** `field`: the name of the field that holds the selector. */
export function explainMissingLabel(
  selector: Selector,
  { name, labels }: Host,
  field: string,
): ReturnType<Filter['explain']> {
  const missing = findUnmetRequirement(selector, labels) ?? ''
  const reason = `lacks label ${missing}`
  if (BUILT_IN_LABEL.test(missing)) return { reason, fix: `remove ${missing} from ${field}`, needsOtherMachine: true }
  const isPair = /^[^\s=]+=[^\s=]*$/.test(missing)
  const fix = isPair
    ? `kubectl label --overwrite machine ${name} ${missing}`
    : `change the labels of machine ${name}, or ${field}: ${missing}`
  return { reason, fix }
}
