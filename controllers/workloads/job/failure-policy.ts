/** `spec.podFailurePolicy`: what the failure of a pod means for its Job. Pure. */
import type { Job, Pod } from '../../../crds/core/index.ts'

type Policy = NonNullable<Job['spec']['podFailurePolicy']>
type Rule = Policy['rules'][number]

export interface Judgement {
  /** `Count` where no rule says anything else. */
  readonly action: 'FailJob' | 'FailIndex' | 'Ignore' | 'Count'
  readonly message: string
}

const COUNTED: Judgement = { action: 'Count', message: '' }

export function judge(policy: Policy | undefined, pod: Readonly<Pod>): Judgement {
  for (const [at, rule] of (policy?.rules ?? []).entries()) {
    const why = exitOf(rule, pod) ?? conditionOf(rule, pod)
    if (why !== undefined)
      return {
        action: rule.action as Judgement['action'],
        message: `${why} matching ${rule.action} rule at index ${at}`,
      }
  }
  return COUNTED
}

function exitOf({ onExitCodes }: Rule, { metadata, status }: Readonly<Pod>): string | undefined {
  if (onExitCodes === undefined) return undefined
  const { containerName, operator, values } = onExitCodes
  for (const { name, state } of [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])]) {
    const code = state?.terminated?.exitCode ?? 0
    if (code === 0 || (containerName !== undefined && containerName !== name)) continue
    if (values.includes(code) === (operator === 'In'))
      return `Container ${name} for pod ${metadata.namespace}/${metadata.name} failed with exit code ${code}`
  }
  return undefined
}

function conditionOf({ onPodConditions = [] }: Rule, { metadata, status }: Readonly<Pod>): string | undefined {
  const found = onPodConditions.find((wanted) =>
    status?.conditions?.some(({ type, status: holds }) => type === wanted.type && holds === wanted.status),
  )
  return found && `Pod ${metadata.namespace}/${metadata.name} has condition ${found.type}`
}
