/** Compiles the expressions of a ValidatingAdmissionPolicy. */
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import type { Registry } from '../../registry/registry.ts'
import { compilerFor, type Expression } from '../dynamic/cel.ts'
import type { Rule, Selectors } from '../dynamic/matching.ts'

export interface MatchResources extends Selectors {
  readonly resourceRules?: readonly Rule[]
  readonly excludeResourceRules?: readonly Rule[]
}

interface Named {
  readonly name: string
  readonly expression: string
}

export interface PolicySpec {
  readonly paramKind?: { readonly apiVersion?: string; readonly kind?: string }
  readonly matchConstraints?: MatchResources
  readonly matchConditions?: readonly Named[]
  readonly variables?: readonly Named[]
  readonly validations?: readonly {
    readonly expression: string
    readonly message?: string
    readonly messageExpression?: string
    readonly reason?: string
  }[]
  readonly auditAnnotations?: readonly { readonly key: string; readonly valueExpression: string }[]
  readonly failurePolicy?: string
}

export interface Validation {
  readonly condition: Expression
  readonly message: string
  readonly messageExpression: Expression | undefined
  readonly reason: string | undefined
}

export interface Policy {
  readonly name: string
  readonly spec: PolicySpec
  readonly matchConditions: readonly Expression[]
  readonly variables: ReadonlyMap<string, Expression>
  readonly validations: readonly Validation[]
  readonly auditAnnotations: readonly (readonly [key: string, Expression])[]
  /** Every expression with its field path. */
  readonly expressions: readonly (readonly [field: string, Expression])[]
}

export function compilePolicy(object: ApiObject): Policy {
  const spec = object.spec as PolicySpec
  const { matchConditions = [], variables = [], validations = [], auditAnnotations = [] } = spec
  const expressions: [string, Expression][] = []
  const at = (field: string, expression: Expression) => {
    expressions.push([`spec.${field}`, expression])
    return expression
  }
  // A variable may refer only to earlier ones.
  const compilerWith = (count: number) =>
    compilerFor({
      hasParams: spec.paramKind !== undefined,
      variables: variables.slice(0, count).map(({ name }) => name),
    })
  const compile = compilerWith(variables.length)
  return {
    name: object.metadata.name,
    spec,
    expressions,
    matchConditions: matchConditions.map(({ expression }, i) =>
      at(`matchConditions[${i}].expression`, compile(expression, 'bool')),
    ),
    variables: new Map(
      variables.map(({ name, expression }, i) => [name, at(`variables[${i}].expression`, compilerWith(i)(expression))]),
    ),
    validations: validations.map(({ expression, message, messageExpression, reason }, i) => ({
      condition: at(`validations[${i}].expression`, compile(expression, 'bool')),
      message: message?.trim() || `failed expression: ${expression.trim()}`,
      messageExpression: messageExpression
        ? at(`validations[${i}].messageExpression`, compile(messageExpression, 'string'))
        : undefined,
      reason,
    })),
    auditAnnotations: auditAnnotations.map(({ key, valueExpression }, i) => [
      key,
      at(`auditAnnotations[${i}].valueExpression`, compile(valueExpression, 'string', 'null')),
    ]),
  }
}

export function findParamKind({ feed }: Registry, type: NonNullable<PolicySpec['paramKind']>): Kind | undefined {
  return feed.kinds.all.find(({ apiVersion, kind }) => apiVersion === type.apiVersion && kind === type.kind)
}
