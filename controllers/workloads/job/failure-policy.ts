/** Matches a failed pod against `spec.podFailurePolicy`. Pure. */
import type { Job, Pod } from '../../../crds/kubernetes/index.ts'

type Policy = NonNullable<Job['spec']['podFailurePolicy']>
type Rule = Policy['rules'][number]

export interface PolicyMatch {
  /** `Count` if no rule matches. */
  readonly action: 'FailJob' | 'FailIndex' | 'Ignore' | 'Count'
  readonly message: string
}

const COUNTED: PolicyMatch = { action: 'Count', message: '' }

export function matchFailurePolicy(policy: Policy | undefined, pod: Readonly<Pod>): PolicyMatch {
  for (const [at, rule] of (policy?.rules ?? []).entries()) {
    const why = matchExitCode(rule, pod) ?? conditionOf(rule, pod)
    if (why !== undefined)
      return {
        action: rule.action as PolicyMatch['action'],
        message: `${why} matching ${rule.action} rule at index ${at}`,
      }
  }
  return COUNTED
}

function matchExitCode({ onExitCodes }: Rule, { metadata, status }: Readonly<Pod>): string | undefined {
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
    status?.conditions?.some(({ type, status: value }) => type === wanted.type && value === wanted.status),
  )
  return found && `Pod ${metadata.namespace}/${metadata.name} has condition ${found.type}`
}
