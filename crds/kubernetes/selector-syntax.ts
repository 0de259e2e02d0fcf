/**
 * Parses and matches label selectors in their text form. The grammar, the order of errors and their messages follow
 * apimachinery's labels.Parse, which prefixes only the errors within a requirement.
 */
import { checkLabelValue, checkQualifiedName } from './shared/names.ts'

export const MAX_SELECTOR_LENGTH = 16_384
const MAX_SHOWN_LENGTH = 200

export interface Requirement {
  readonly key: string
  readonly operator: 'in' | 'notin' | 'exists' | 'absent' | 'gt' | 'lt'
  readonly values: readonly string[]
}

export type LabelSelector = readonly Requirement[]

const TOKEN = /[ \t\r\n]*(?:(==|!=|[=!<>(),])|([^ \t\r\n=!<>(),]+))/y
const BINARY = new Map<string, Requirement['operator']>([
  ['in', 'in'],
  ['=', 'in'],
  ['==', 'in'],
  ['>', 'gt'],
  ['<', 'lt'],
  ['notin', 'notin'],
  ['!=', 'notin'],
])
const OPERATORS = 'in, notin, =, ==, !=, gt, lt'

export class SelectorError extends Error {}

/** Throws a SelectorError. */
export function parseRequirements(text: string): LabelSelector {
  if (text.length > MAX_SELECTOR_LENGTH) throw new SelectorError('label selector is too long')
  const tokens = new Tokens(text)
  const requirements: Requirement[] = []
  while (!tokens.isAt('')) {
    if (!tokens.isWord() && !tokens.isAt('!'))
      throw unexpectedToken(tokens.next(), "expected: !, identifier, or 'end of string'")
    requirements.push(inRequirement(() => parseRequirement(tokens)))
    const after = tokens.next()
    if (after === '') break
    if (after !== ',') throw unexpectedToken(after, "expected: ',' or 'end of string'")
    if (!tokens.isWord() && !tokens.isAt('!')) throw unexpectedToken(tokens.next(), "expected: identifier after ','")
  }
  return requirements
}

/** A token stream; `''` marks the end. */
class Tokens {
  readonly #tokens: string[] = []
  #at = 0

  constructor(text: string) {
    TOKEN.lastIndex = 0
    for (let match = TOKEN.exec(text); match !== null; match = TOKEN.exec(text))
      this.#tokens.push(match[1] ?? match[2] ?? '')
  }

  isAt(token: string): boolean {
    return (this.#tokens[this.#at] ?? '') === token
  }
  isWord(): boolean {
    return /^[^=!<>(),]/.test(this.#tokens[this.#at] ?? '')
  }
  next(): string {
    return this.#tokens[this.#at++] ?? ''
  }
}

function inRequirement(parse: () => Requirement): Requirement {
  try {
    return parse()
  } catch (error) {
    if (error instanceof RequirementError) throw new SelectorError(`unable to parse requirement: ${error.message}`)
    throw error
  }
}

class RequirementError extends Error {}

function parseRequirement(tokens: Tokens): Requirement {
  const isAbsent = tokens.isAt('!')
  if (isAbsent) tokens.next()
  if (!tokens.isWord()) throw unexpectedInRequirement(tokens.next(), ', expected: identifier')
  const key = tokens.next()
  const problems = checkQualifiedName(key)
  if (problems.length > 0) throw new RequirementError(`<nil>: Invalid value: ${quote(key)}: ${problems.join('; ')}`)
  if (isAbsent) return { key, operator: 'absent', values: [] }
  if (tokens.isAt('') || tokens.isAt(',')) return { key, operator: 'exists', values: [] }
  const sign = tokens.next()
  const operator = BINARY.get(sign)
  if (operator === undefined) throw unexpectedInRequirement(sign, `, expected: ${OPERATORS}`)
  const values = sign === 'in' || sign === 'notin' ? parseSet(tokens) : [parseExact(tokens)]
  checkValues(key, operator, values)
  return { key, operator, values }
}

function parseExact(tokens: Tokens): string {
  if (tokens.isAt('') || tokens.isAt(',')) return ''
  if (!tokens.isWord()) throw unexpectedInRequirement(tokens.next(), ', expected: identifier')
  return tokens.next()
}

/** Returns the values sorted and deduplicated. */
function parseSet(tokens: Tokens): string[] {
  const first = tokens.next()
  if (first !== '(') throw unexpectedInRequirement(first, " expected: '('")
  if (!tokens.isWord() && !tokens.isAt(',') && !tokens.isAt(')'))
    throw unexpectedInRequirement(tokens.next(), ", expected: ',', ')' or identifier")
  const values = new Set<string>()
  for (;;) {
    values.add(tokens.isWord() ? tokens.next() : '')
    const after = tokens.next()
    if (after === ')') return [...values].sort()
    if (after !== ',') throw unexpectedInRequirement(after, ", expected: ',' or ')'")
  }
}

function checkValues(key: string, operator: Requirement['operator'], values: readonly string[]): void {
  const problems: string[] = []
  const report = (field: string, value: string, why: string) =>
    problems.push(`${field}: Invalid value: ${quote(value)}: ${why}`)
  for (const [at, value] of values.entries())
    if ((operator === 'gt' || operator === 'lt') && !isInteger(value))
      report(`values[${at}]`, value, "for 'Gt', 'Lt' operators, the value must be an integer")
  for (const [at, value] of values.entries()) {
    const why = checkLabelValue(value)
    if (why.length > 0) report(`values[${at}][${key}]`, value, why.join('; '))
  }
  if (problems.length > 0) throw new RequirementError(problems.length === 1 ? problems[0] : `[${problems.join(', ')}]`)
}

function quote(text: string): string {
  const quoted = JSON.stringify(text)
  return quoted.length > MAX_SHOWN_LENGTH ? `${quoted.slice(0, MAX_SHOWN_LENGTH)}…` : quoted
}

const unexpectedToken = (token: string, expected: string) => new SelectorError(`found '${token}', ${expected}`)
const unexpectedInRequirement = (token: string, expected: string) => new RequirementError(`found '${token}'${expected}`)

export function matchesLabels(selector: LabelSelector, labels: Readonly<Record<string, string>> | undefined): boolean {
  return selector.every((requirement) => {
    const value = labels !== undefined && Object.hasOwn(labels, requirement.key) ? labels[requirement.key] : undefined
    return meetsRequirement(requirement, value)
  })
}

function meetsRequirement({ operator, values }: Requirement, value: string | undefined): boolean {
  switch (operator) {
    case 'in':
      return value !== undefined && values.includes(value)
    case 'notin':
      return value === undefined || !values.includes(value)
    case 'exists':
      return value !== undefined
    case 'absent':
      return value === undefined
    case 'gt':
      return isInteger(value) && BigInt(value) > BigInt(values[0] ?? 0)
    case 'lt':
      return isInteger(value) && BigInt(value) < BigInt(values[0] ?? 0)
  }
}

/** A 64-bit integer as Go parses it, except for a leading plus, which no label value may contain. */
function isInteger(value: string | undefined): value is string {
  return value !== undefined && /^-?\d{1,19}$/.test(value) && BigInt.asIntN(64, BigInt(value)) === BigInt(value)
}
