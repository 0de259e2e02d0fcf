/** Pruning, defaulting, validation and CEL rules for one version of a CRD. */
import type { JsonSchema } from '../../../crds/kind/json-schema.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { type SchemaNode, schemaNode } from '../../../lib/structural-schema/node.ts'
import { fillDefaults, prune } from '../../../lib/structural-schema/prepare.ts'
import { type Cause, invalidValue } from '../../registry/errors.ts'
import { compileRules } from './cel/compile-rules.ts'
import { runRules } from './cel/run-rules.ts'
import { BudgetExceededError, createMeter, type Meter } from './meter.ts'
import { PATTERN_BUDGET } from './regex/index.ts'
import { NO_FIELD } from './value-causes.ts'
import { checkLists, createValueChecker } from './values.ts'

export interface CompiledSchema {
  /**
   * Removes unknown fields in place and returns the first 1000 of their paths, such as `spec.list[0].bogus`.
   * apiVersion, kind and metadata are kept at the root and in embedded resources.
   */
  prune(object: ApiObject): string[]
  /** Fills defaults in place, top down. A non-nullable null is replaced by the default, or removed. */
  fillDefaults(object: ApiObject): void
  /** Validates the object, with kube-apiserver's messages. Errors in values unchanged from `previous` are ratcheted. */
  check(object: ApiObject, previous: ApiObject | undefined): Cause[]
}

/** The CEL cost budget per object, in the steps of `cel/program.ts`: about 0.3 s. */
const RULE_BUDGET = 2_000_000
/** Deeper objects are rejected before any recursive walk. */
const MAX_OBJECT_DEPTH = 500

/** Expects a schema that passed `checkSchema`, and may throw for others. */
export function compileSchema(openAPIV3Schema: JsonSchema): CompiledSchema {
  const root = schemaNode(openAPIV3Schema)
  const meter = createMeter(PATTERN_BUDGET)
  const checkValue = createValueChecker(meter)
  const ruleMeter = createMeter(RULE_BUDGET)
  const rules = compileRules(root, ruleMeter)
  return {
    prune: (object) => prune(object, root),
    fillDefaults: (object) => fillDefaults(object, root),
    check(object, previous) {
      if (isTooDeep(object)) return [invalidValue('', '', `must not be nested deeper than ${MAX_OBJECT_DEPTH} levels`)]
      const causes = boundedCheck(() => checkValue(object, root, '', previous), meter)
      causes.push(...listCauses(object, previous, root))
      if (!rules) return causes
      if (causes.some(({ reason }) => BLOCKING.has(reason))) return [...causes, RULES_NOT_RUN]
      return [...causes, ...runRules(rules, object, previous, ruleMeter)]
    },
  }
}

/** As in Kubernetes, duplicates are tolerated if the stored object already had some. */
function listCauses(object: ApiObject, previous: ApiObject | undefined, root: SchemaNode): Cause[] {
  const causes: Cause[] = []
  checkLists(object, root, '', causes)
  if (causes.length === 0 || previous === undefined) return causes
  const before: Cause[] = []
  checkLists(previous, root, '', before)
  return before.length > 0 ? [] : causes
}

/** CEL rules assume that these errors are absent, and are skipped otherwise. */
const BLOCKING: ReadonlySet<string> = new Set([
  'FieldValueRequired',
  'FieldValueTypeInvalid',
  'FieldValueNotSupported',
  'FieldValueTooLong',
  'FieldValueTooMany',
])
const RULES_NOT_RUN = invalidValue(
  NO_FIELD,
  null,
  'some validation rules were not checked because the object was invalid; correct the existing errors to complete validation',
)

function boundedCheck(check: () => Cause[], meter: Meter): Cause[] {
  meter.reset()
  try {
    return check()
  } catch (error) {
    if (!(error instanceof BudgetExceededError)) throw error
    return [
      invalidValue(
        NO_FIELD,
        '',
        'matching the schema patterns exceeds the cost budget; use shorter values or simpler patterns',
      ),
    ]
  }
}

function isTooDeep(object: unknown): boolean {
  let level: unknown[] = [object]
  for (let depth = 0; level.length > 0; depth++) {
    if (depth > MAX_OBJECT_DEPTH) return true
    level = level.flatMap((one) => (one !== null && typeof one === 'object' ? Object.values(one) : []))
  }
  return false
}

export { checkSchema } from './structural/index.ts'
