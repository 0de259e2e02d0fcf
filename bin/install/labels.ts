/** Machine labels on the command line. */
import { Option } from 'commander'
import { checkLabelValue, checkQualifiedName } from '../../crds/kubernetes/shared/names.ts'
import { isRestrictedNodeLabel } from '../../crds/kubernetes/well-known-keys.ts'

export type Labels = Readonly<Record<string, string>>

export function labelOption(): Option {
  return new Option('--label <key=value>', 'a label for the machine; repeatable').argParser(addLabel)
}

/** Throws if `text` is not a valid KEY=VALUE. */
export function addLabel(text: string, labels: Labels = {}): Labels {
  const at = text.indexOf('=')
  if (at < 0) throw new Error(`label "${text}" has no value: expected KEY=VALUE`)
  const key = text.slice(0, at)
  const value = text.slice(at + 1)
  const [problem] = [...checkQualifiedName(key), ...checkLabelValue(value)]
  if (problem) throw new Error(`label "${text}": ${problem}`)
  if (isRestrictedNodeLabel(key))
    throw new Error(
      `a machine cannot give itself the label ${key}; after it has joined, run "kubectl label node NAME ${text}"`,
    )
  return { ...labels, [key]: value }
}
