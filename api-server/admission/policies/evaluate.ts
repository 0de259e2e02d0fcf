/** Evaluates one policy with one parameter object. */
import { type Activation, runCondition, runMatchConditions, Variables } from '../dynamic/cel.ts'
import type { Policy, Validation } from './compile.ts'

export interface Failure {
  readonly message: string
  readonly reason?: string | undefined
  readonly expressionIndex?: number
}

export interface Outcome {
  readonly failures: readonly Failure[]
  readonly annotations: readonly (readonly [key: string, value: string])[]
}

const MAX_MESSAGE_LENGTH = 5 * 1024
const MAX_ANNOTATION_LENGTH = 10 * 1024

/** An expression that cannot be evaluated is a failure, unless the failure policy is Ignore. */
export function evaluatePolicy(policy: Policy, inputs: Activation): Outcome {
  const activation = { ...inputs, variables: new Variables(policy.variables, inputs) }
  const onError = (failure: Failure) => (policy.spec.failurePolicy === 'Ignore' ? [] : [failure])
  const matches = runMatchConditions(policy.matchConditions, activation)
  if (matches !== true) return { failures: matches === false ? [] : onError({ message: matches }), annotations: [] }
  const failures = policy.validations.flatMap((validation, expressionIndex) => {
    const result = runCondition(validation.condition, activation)
    if (typeof result === 'string') return onError({ message: result, expressionIndex })
    return result ? [] : [{ message: messageOf(validation, activation), reason: validation.reason, expressionIndex }]
  })
  const annotations: [string, string][] = []
  for (const [key, { run, text }] of policy.auditAnnotations) {
    const { result, error } = run(activation)
    if (error !== undefined) failures.push(...onError({ message: `expression '${text}' resulted in error: ${error}` }))
    else if (typeof result === 'string' && result !== '')
      annotations.push([key, result.slice(0, MAX_ANNOTATION_LENGTH)])
  }
  return { failures, annotations }
}

function messageOf({ messageExpression, message }: Validation, activation: Activation): string {
  const { result } = messageExpression?.run(activation) ?? {}
  const text = typeof result === 'string' ? result.trim() : ''
  return text !== '' && text.length <= MAX_MESSAGE_LENGTH && !text.includes('\n') ? text : message
}
