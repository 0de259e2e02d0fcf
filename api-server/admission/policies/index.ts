/** ValidatingAdmissionPolicy: evaluates each policy once per matching binding and parameter object. */
import { type ApiObject, type Kind, qualifiedResource } from '../../../crds/kind/kind.ts'
import { type Selector, selects } from '../../../crds/kind/label-selector.ts'
import { ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding } from '../../../crds/kubernetes/admission.ts'
import { Namespace } from '../../../crds/kubernetes/namespace.ts'
import type { AdmissionPlugin, AdmissionRequest } from '../../registry/admission.ts'
import { objectOf } from '../../registry/entry.ts'
import { StatusError } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { type Activation, activate, runCondition, runMatchConditions, toCel, Variables } from '../dynamic/cel.ts'
import type { PluginContext } from '../dynamic/context.ts'
import { isReviewable, matchesSelectors, matchRules, requestedKind } from '../dynamic/matching.ts'
import { reviewOf } from '../dynamic/review.ts'
import { ActiveObjects } from '../stored-policies.ts'
import { compilePolicy, findParamKind, type MatchResources, type Policy, type Validation } from './compile.ts'

interface Binding {
  readonly name: string
  readonly policyName: string
  readonly paramRef?: {
    readonly name?: string
    readonly namespace?: string
    readonly selector?: Selector
    readonly parameterNotFoundAction?: string
  }
  readonly matchResources?: MatchResources
  readonly validationActions: readonly string[]
}

interface Verdict extends Failure {
  readonly policy: string
  readonly binding: string
  readonly validationActions: readonly string[]
}

/** The object under admission; undefined for a deletion. */
type Subject = ApiObject | undefined

export function validatingPolicies(context: PluginContext): AdmissionPlugin {
  const { registry, inactiveMigration } = context
  const policies = new ActiveObjects(registry, ValidatingAdmissionPolicy, compilePolicy)
  const bindings = new ActiveObjects(registry, ValidatingAdmissionPolicyBinding, ({ metadata, spec }) => ({
    ...(spec as Binding),
    name: metadata.name,
  }))
  const validate = async (object: Subject, request: AdmissionRequest) => {
    await inactiveMigration.complete()
    const verdicts: Verdict[] = []
    const allBindings = bindings.list()
    for (const policy of policies.list()) {
      const own = allBindings.filter(({ policyName }) => policyName === policy.name)
      if (own.length > 0) verdicts.push(...(await applyPolicy(context, policy, own, object, request)))
    }
    enforce(verdicts, request.name ?? object?.metadata.name ?? '', request)
  }
  return {
    seesAllRequests: true,
    handles: (_, target) =>
      !bindings.isEmpty &&
      isReviewable(target) &&
      policies
        .list()
        .some(({ spec: { matchConstraints: match } }) =>
          matchRules(registry, match?.resourceRules ?? [], match?.matchPolicy, target),
        ),
    validate,
    validateDelete: (_, request) => validate(undefined, request),
  }
}

async function applyPolicy(
  context: PluginContext,
  policy: Policy,
  bindings: readonly Binding[],
  object: Subject,
  request: AdmissionRequest,
): Promise<Verdict[]> {
  const { registry } = context
  const as = await matchResources(registry, policy.spec.matchConstraints ?? {}, object, request)
  if (as === undefined) return []
  const review = await reviewOf(registry, as, object, request)
  const namespace = registry.find({ kind: Namespace, namespace: undefined, name: request.namespace ?? '' })
  const namespaceObject = toCel(namespace && objectOf(namespace))
  const verdicts: Verdict[] = []
  for (const binding of bindings) {
    if (!(await matchResources(registry, binding.matchResources ?? {}, object, request))) continue
    const source = { policy: policy.name, binding: binding.name, validationActions: binding.validationActions }
    const params = await findParams(registry, policy, binding, request)
    if (typeof params === 'string') {
      if (policy.spec.failurePolicy !== 'Ignore')
        verdicts.push({ message: params, ...source, validationActions: ['Deny'] })
      continue
    }
    for (const param of params) {
      const activation = { ...activate(context, review, request), namespaceObject, params: toCel(param) }
      const { failures, annotations } = evaluatePolicy(policy, activation)
      verdicts.push(...failures.map((failure) => ({ ...failure, ...source })))
      for (const [key, value] of annotations) request.annotate(`${policy.name}/${key}`, value)
    }
  }
  return verdicts
}

/** The kind in which the request matches. A binding without rules matches whatever its policy does. */
async function matchResources(
  registry: Registry,
  match: MatchResources,
  object: Subject,
  request: AdmissionRequest,
): Promise<Kind | undefined> {
  const { resourceRules = [], excludeResourceRules = [], matchPolicy } = match
  const named = { ...request, name: request.name ?? object?.metadata.name ?? '' }
  if (matchRules(registry, excludeResourceRules, matchPolicy, named)) return undefined
  const as = resourceRules.length > 0 ? matchRules(registry, resourceRules, matchPolicy, named) : requestedKind(request)
  return as && (await matchesSelectors(registry, match, object, request)) ? as : undefined
}

/** The parameter objects, `[null]` if the binding uses none, or the description of a configuration error. */
async function findParams(
  registry: Registry,
  { spec: { paramKind } }: Policy,
  { paramRef }: Binding,
  request: AdmissionRequest,
): Promise<readonly (ApiObject | null)[] | string> {
  if (paramKind === undefined || paramRef === undefined) return [null]
  const kind = findParamKind(registry, paramKind)
  if (kind === undefined)
    return `failed to configure policy: failed to find resource referenced by paramKind: '${paramKind.apiVersion}, Kind=${paramKind.kind}'`
  const namespace = kind.scope === 'Cluster' ? '-' : paramRef.namespace || request.namespace
  if (namespace === undefined)
    return 'failed to configure binding: paramRef.namespace is required for a namespaced paramKind and a cluster-scoped resource'
  await registry.cacheSync.ensure()
  const { entries } = registry.feed.cache(kind)
  const found = paramRef.name
    ? [entries.get(`${namespace}/${paramRef.name}`)].filter((entry) => entry !== undefined)
    : [...entries.from('', `${namespace}/`)].filter(({ labels }) => selects(paramRef.selector ?? {}, labels))
  if (found.length === 0 && paramRef.parameterNotFoundAction !== 'Allow')
    return 'failed to configure binding: no params found for policy binding with `Deny` parameterNotFoundAction'
  return await registry.conversion.entries(kind, found).then(
    (converted) => converted.map(objectOf),
    (error: Error) => `failed to configure binding: ${error.message}`,
  )
}

const STATUS_CODES: ReadonlyMap<string, number> = new Map([
  ['Unauthorized', 401],
  ['Forbidden', 403],
  ['RequestEntityTooLarge', 413],
])
const MAX_AUDITED_FAILURES = 50

function enforce(verdicts: readonly Verdict[], name: string, request: AdmissionRequest): void {
  const withAction = (action: string) => verdicts.filter(({ validationActions }) => validationActions.includes(action))
  const sourceOf = ({ policy, binding }: Verdict) => `ValidatingAdmissionPolicy '${policy}' with binding '${binding}'`
  for (const verdict of withAction('Warn'))
    request.warn(`Validation failed for ${sourceOf(verdict)}: ${verdict.message}`)
  const audited = withAction('Audit')
    .slice(0, MAX_AUDITED_FAILURES)
    .map(({ reason: _reason, ...verdict }) => verdict)
  if (audited.length > 0)
    request.annotate('validation.policy.admission.k8s.io/validation_failure', JSON.stringify(audited))
  const [denial] = withAction('Deny')
  if (denial === undefined) return
  const kind = requestedKind(request)
  const { reason = 'Invalid' } = denial
  const message = `${sourceOf(denial)} denied request: ${denial.message}`
  const details = {
    name,
    ...(kind.group && { group: kind.group }),
    kind: kind.plural,
    causes: [{ reason: '', field: '', message }],
  }
  throw new StatusError(
    STATUS_CODES.get(reason) ?? 422,
    reason,
    `${qualifiedResource(kind)} "${name}" is forbidden: ${message}`,
    details,
  )
}

interface Failure {
  readonly message: string
  readonly reason?: string | undefined
  readonly expressionIndex?: number
}

interface Outcome {
  readonly failures: readonly Failure[]
  readonly annotations: readonly (readonly [key: string, value: string])[]
}

const MAX_MESSAGE_LENGTH = 5 * 1024
const MAX_ANNOTATION_LENGTH = 10 * 1024

/**
 * Evaluates one policy with one parameter object. An expression that cannot be evaluated is a failure, unless the
 * failure policy is Ignore.
 */
function evaluatePolicy(policy: Policy, inputs: Activation): Outcome {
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
