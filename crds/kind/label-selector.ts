/** Kubernetes label selector matching. */

type Labels = Readonly<Record<string, string>>

interface Expression {
  readonly key: string
  readonly operator: string
  readonly values?: readonly string[] | undefined
}

export interface Selector {
  readonly matchLabels?: Labels | undefined
  readonly matchExpressions?: readonly Expression[] | undefined
}

/**
 * All requirements must match, so an empty selector matches everything. NotIn matches an absent label. Gt and Lt
 * compare integers.
 */
export function selects({ matchLabels = {}, matchExpressions = [] }: Selector, labels: Labels = {}): boolean {
  for (const key in matchLabels) if (labelAt(labels, key) !== matchLabels[key]) return false
  return matchExpressions.every((expression) => matchesRequirement(expression, labels))
}

/** Describes the first requirement that the labels do not meet, or returns undefined. */
export function findUnmetRequirement(
  { matchLabels = {}, matchExpressions = [] }: Selector,
  labels: Labels,
): string | undefined {
  const label = Object.entries(matchLabels).find(([key, value]) => labelAt(labels, key) !== value)
  if (label) return label.join('=')
  const expression = matchExpressions.find((each) => !matchesRequirement(each, labels))
  return expression && formatRequirement(expression)
}

/** Ignores inherited properties, because a label may be named `constructor`, for example. */
function labelAt(labels: Labels, key: string): string | undefined {
  return Object.hasOwn(labels, key) ? labels[key] : undefined
}

function matchesRequirement({ key, operator, values = [] }: Expression, labels: Labels): boolean {
  const value = labelAt(labels, key)
  switch (operator) {
    case 'In':
      return value !== undefined && values.includes(value)
    case 'NotIn':
      return value === undefined || !values.includes(value)
    case 'Exists':
      return value !== undefined
    case 'DoesNotExist':
      return value === undefined
    case 'Gt':
      return isNumber(value) && isNumber(values[0]) && BigInt(value) > BigInt(values[0])
    case 'Lt':
      return isNumber(value) && isNumber(values[0]) && BigInt(value) < BigInt(values[0])
    default:
      return false
  }
}

function isNumber(text: string | undefined): text is string {
  return text !== undefined && /^-?\d+$/.test(text)
}

function formatRequirement({ key, operator, values = [] }: Expression): string {
  switch (operator) {
    case 'In':
      return values.length === 1 ? `${key}=${values[0]}` : `${key} in (${values.join(', ')})`
    case 'NotIn':
      return `${key} not in (${values.join(', ')})`
    case 'Exists':
      return key
    case 'DoesNotExist':
      return `no ${key}`
    default:
      return `${key} ${operator === 'Gt' ? '>' : '<'} ${values[0]}`
  }
}
