/** Validates a CRD schema: it must be structural, within the size limits, and compile. */
import { isDeepStrictEqual } from 'node:util'
import type { JsonSchema } from '../../../../crds/kind/json-schema.ts'
import type { Violation } from '../../../../crds/kind/kind.ts'
import { isSchema, type Rule, type SchemaNode, schemaNode } from '../../../../lib/structural-schema/node.ts'
import { pruneValue } from '../../../../lib/structural-schema/prepare.ts'
import type { Cause } from '../../../registry/errors.ts'
import { toDottedPath } from '../../../registry/schema-causes.ts'
import {
  createEnvironment,
  MessageCompileError,
  nodesWithRules,
  resolveFieldPath,
  ruleCompiler,
} from '../cel/compile-rules.ts'
import { CelCompileError } from '../cel/program.ts'
import { CelTypeRegistry } from '../cel/types.ts'
import { BudgetExceededError, createMeter } from '../meter.ts'
import { PATTERN_BUDGET } from '../regex/index.ts'
import { type CheckValue, createValueChecker } from '../values.ts'
import { checkCompleteness, checkInvariants } from './invariants.ts'
import { checkKeywords, hasShape } from './keywords.ts'
import { mapKeyPath, type Path, Report } from './report.ts'

/**
 * Returns up to 100 violations, with Kubernetes' messages. `path` is the schema's location in the CRD, such as
 * `['spec', 'versions', 0, 'schema', 'openAPIV3Schema']`.
 */
export function checkSchema(schema: unknown, path: readonly (string | number)[]): Violation[] {
  const report = new Report()
  if (!hasShape(schema, path, report)) return report.violations
  checkKeywords(schema, path, report)
  checkInvariants(schema, path, report)
  checkCompleteness(schema, path, report)
  // Compiling the defaults and rules of an invalid schema would only repeat these errors.
  if (report.violations.length > 0) return report.violations
  checkDefaults(schema, path, report)
  checkRules(schema, path, report)
  return report.violations
}

interface SchemaDefault {
  readonly path: Path
  readonly schema: JsonSchema
  readonly value: unknown
}

/** Defaults must be valid and have no unknown fields. */
function checkDefaults(schema: JsonSchema, path: Path, report: Report): void {
  const checkValue = createValueChecker(createMeter(PATTERN_BUDGET))
  for (const preset of findDefaults(schema, path)) {
    if (report.isFull()) return
    try {
      checkDefault(preset, checkValue, report)
    } catch (error) {
      if (!(error instanceof BudgetExceededError)) throw error
      report.invalid([...preset.path, 'default'], preset.value, 'matching its pattern exceeds the cost budget')
      return
    }
  }
}

/** Skips junctors (allOf, anyOf, oneOf, not), where defaults are forbidden. */
function* findDefaults(schema: JsonSchema, path: Path): Generator<SchemaDefault> {
  if (schema.default !== undefined && schema.default !== null) yield { path, schema, value: schema.default }
  for (const [name, child] of Object.entries(schema.properties ?? {}))
    yield* findDefaults(child, mapKeyPath(path, 'properties', name))
  for (const keyword of ['items', 'additionalProperties'] as const) {
    const child = schema[keyword]
    if (isSchema(child)) yield* findDefaults(child, [...path, keyword])
  }
}

function checkDefault({ path, schema, value }: SchemaDefault, checkValue: CheckValue, report: Report): void {
  const at = [...path, 'default']
  const node = schemaNode(schema)
  if (hasUnknown(value, node)) report.invalid(at, value, 'must not have unknown fields')
  else for (const cause of checkValue(value, node, '', undefined)) report.invalid(at, value, causeDetail(cause))
}

function hasUnknown(value: unknown, node: SchemaNode): boolean {
  if (value === null || typeof value !== 'object') return false
  const copy = structuredClone(value)
  pruneValue(copy, node, '', [])
  return !isDeepStrictEqual(copy, value)
}

/** The cause's message without the value, which is reported separately. */
function causeDetail({ message, field }: Cause): string {
  const plain = message.replace(/^Invalid value: (?:"(?:[^"\\]|\\.)*"|[^:]*): /s, '')
  if (plain === message) return field === '' ? message : `${field}: ${message}`
  return plain.replace(/^body /, 'in body ')
}

const RULES = 'x-kubernetes-validations'
const REASONS = ['FieldValueDuplicate', 'FieldValueForbidden', 'FieldValueInvalid', 'FieldValueRequired']
const MAX_MESSAGE_LENGTH = 2048
/** Limit per schema, because every rule is compiled at each startup. */
const MAX_RULES = 1000
/** Cost budget for compiling the rules' regular expressions. */
const COMPILE_BUDGET = 1_000_000

interface RuleLocation {
  readonly node: SchemaNode
  readonly path: Path
  /** The root of the enclosing uncorrelatable part of the schema, if any. */
  readonly uncorrelatable: Path | undefined
}

/** Rules must be well-formed and type-check, and may use oldSelf only on correlatable values. */
function checkRules(schema: JsonSchema, path: Path, report: Report): void {
  const root = schemaNode(schema)
  const withRules = nodesWithRules(root)
  if (withRules.size === 0) return
  const places = [...findRuleLocations({ node: root, path, uncorrelatable: undefined }, withRules)]
  const rules = places.reduce((sum, { node }) => sum + node.rules.length, 0)
  if (rules > MAX_RULES) {
    report.invalid(path, rules, `must not have more than ${MAX_RULES} validation rules`)
    return
  }
  const before = report.violations.length
  for (const place of places) checkRuleFields(place, report)
  if (report.violations.length === before) compileAll(places, root, report)
}

function* findRuleLocations(place: RuleLocation, withRules: ReadonlySet<SchemaNode>): Generator<RuleLocation> {
  const { node, path } = place
  if (!withRules.has(node)) return
  if (node.rules.length > 0) yield place
  const inMap = place.uncorrelatable ?? (node.atomicMap ? path : undefined)
  for (const [name, child] of node.properties)
    yield* findRuleLocations(
      { node: child, path: mapKeyPath(path, 'properties', name), uncorrelatable: inMap },
      withRules,
    )
  if (node.additional && node.additional !== true)
    yield* findRuleLocations(
      { node: node.additional, path: [...path, 'additionalProperties'], uncorrelatable: inMap },
      withRules,
    )
  const inList = place.uncorrelatable ?? (node.listType === 'map' ? undefined : path)
  if (node.items)
    yield* findRuleLocations({ node: node.items, path: [...path, 'items'], uncorrelatable: inList }, withRules)
}

function checkRuleFields({ node, path }: RuleLocation, report: Report): void {
  for (const [i, rule] of node.rules.entries()) {
    const at = [...path, RULES, i]
    checkTexts(rule, at, report)
    if (rule.reason !== undefined && rule.reason !== '' && !REASONS.includes(rule.reason))
      report.notSupported([...at, 'reason'], rule.reason, REASONS)
    if ((rule.fieldPath ?? '') !== '') checkFieldPath(rule.fieldPath ?? '', node, [...at, 'fieldPath'], report)
  }
}

function checkTexts({ rule, message = '', messageExpression = '' }: Rule, at: Path, report: Report): void {
  const trimmedMessage = message.trim()
  const messageAt = [...at, 'message']
  if (rule.trim() === '') report.required([...at, 'rule'], 'rule is not specified')
  else if (message !== '' && trimmedMessage === '')
    report.invalid(messageAt, message, 'message must be non-empty if specified')
  else if (/[\n\r]/.test(trimmedMessage)) report.invalid(messageAt, message, 'message must not contain line breaks')
  else if (/[\n\r]/.test(rule.trim()) && trimmedMessage === '')
    report.required(messageAt, 'message must be specified if rule contains line breaks')
  if (message.length > MAX_MESSAGE_LENGTH)
    report.invalid(messageAt, message, `message must be no longer than ${MAX_MESSAGE_LENGTH} characters`)
  if (messageExpression !== '' && messageExpression.trim() === '')
    report.required([...at, 'messageExpression'], 'messageExpression must be non-empty if specified')
}

function checkFieldPath(text: string, node: SchemaNode, at: Path, report: Report): void {
  if (text.trim() === '') report.invalid(at, text, 'fieldPath must be non-empty if specified')
  else if (/[\n\r]/.test(text)) report.invalid(at, text, 'fieldPath must not contain line breaks')
  else if (resolveFieldPath(text, node) === undefined) report.invalid(at, text, 'fieldPath must be a valid path')
}

function compileAll(places: readonly RuleLocation[], root: SchemaNode, report: Report): void {
  const meter = createMeter(COMPILE_BUDGET)
  const environment = createEnvironment(meter)
  const declared = new CelTypeRegistry(environment, root)
  const typed = places.map((place) => ({ ...place, self: declared.of(place.node) }))
  for (const { node, path, self, uncorrelatable } of typed) {
    const compile = self && ruleCompiler(environment, self, meter)
    for (const [i, rule] of node.rules.entries()) {
      if (report.isFull()) return
      const at = [...path, RULES, i]
      if (compile) checkRule(rule, compile, at, uncorrelatable, report)
      else report.invalid([...at, 'rule'], rule.rule, 'CEL cannot see values of this schema, as it has no type')
    }
  }
}

function checkRule(
  rule: Rule,
  compile: ReturnType<typeof ruleCompiler>,
  at: Path,
  uncorrelatable: Path | undefined,
  report: Report,
): void {
  try {
    const { program } = compile(rule)
    if (!program.usesOldSelf && rule.optionalOldSelf !== undefined)
      report.invalid([...at, 'optionalOldSelf'], rule.optionalOldSelf, 'may not be set if oldSelf is not used in rule')
    if (program.usesOldSelf && uncorrelatable) {
      const why = `oldSelf cannot be used on the uncorrelatable portion of the schema within ${toDottedPath(uncorrelatable)}`
      report.invalid([...at, 'rule'], rule.rule, why)
    }
  } catch (error) {
    if (error instanceof MessageCompileError)
      report.invalid([...at, 'messageExpression'], rule.messageExpression, error.message)
    else if (error instanceof CelCompileError) report.invalid([...at, 'rule'], rule.rule, error.message)
    else throw error
  }
}
