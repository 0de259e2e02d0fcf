/** Relates a value to its template, the text with variables that Compose has computed it from. Pure. */

/** An escaped `$`, `$NAME`, or `${NAME…}` with at most one level of nesting. */
const REFERENCE = /\$(?:\$|([A-Za-z_]\w*)|\{(\w+)\b((?:[^{}]|\{[^{}]*\})*)\})/g
/** Marks for a variable that is not set, and for any other. No value contains them. */
const UNSET = '\uFFFE'
const UNKNOWN = '\uFFFF'
const ANY_MARK = /[\uFFFE\uFFFF]/
/** Marks both ends of a text. */
const EDGE = '\0'
/** How much of the text before a variable identifies its place in a value that was also edited. */
const CONTEXT_LENGTH = 4

/** The variables that the template uses without a default. */
export function listVariables(template: string): string[] {
  return [...template.matchAll(REFERENCE)].flatMap(([, bare, braced, modifier]) =>
    modifier ? listVariables(modifier) : (bare ?? braced ?? []),
  )
}

/** Whether the template uses the variable, with or without a default. */
export function usesVariable(template: string, name: string): boolean {
  return [...template.matchAll(REFERENCE)].some(
    ([, bare, braced, modifier = '']) => (bare ?? braced) === name || usesVariable(modifier, name),
  )
}

/** Replaces the variables that an env file defines by means of others. */
export function inlineDefinitions(template: string, definitions: ReadonlyMap<string, string>): string {
  return template.replace(REFERENCE, (reference, bare?: string, braced?: string) => {
    const name = bare ?? braced ?? ''
    const definition = definitions.get(name)
    if (!definition?.includes('$')) return reference
    const others = new Map(definitions)
    others.delete(name)
    return inlineDefinitions(definition, others)
  })
}

/** Whether `next` is `deployed` with parts left out. */
export function isShortened(deployed: string, next: string): boolean {
  return next.length < deployed.length && containsInOrder(deployed, [...next])
}

/** Whether `deployed` has text where the template has an unset variable. One that was always blank blocks no edit. */
export function losesText(template: string, unset: readonly string[], deployed: string, next: string): boolean {
  const marked = template.replace(REFERENCE, (reference) => {
    if (reference === '$$') return '$'
    return listVariables(reference).some((name) => unset.includes(name)) ? UNSET : UNKNOWN
  })
  const pattern = normalize(marked)
  const before = normalize(deployed)
  if (isShortened(deployed, next) && containsInOrder(before, pattern.split(ANY_MARK))) return true

  // Something else has changed too, so only the text around the variable is compared.
  const parts = pattern.split(UNSET).filter((part) => part !== '')
  return parts.slice(1).some((following, index) => {
    const left = parts[index]?.split(UNKNOWN).at(-1)?.slice(-CONTEXT_LENGTH) ?? ''
    const right = following.charAt(0)
    return containsInOrder(before, [left, right]) && !before.includes(left + right)
  })
}

/** Compose removes quotes and spaces when it splits a command. */
function normalize(text: string): string {
  return `${EDGE}${text.replace(/[\s"'\\]/g, '')}${EDGE}`
}

function containsInOrder(text: string, parts: readonly string[]): boolean {
  let position = 0
  for (const part of parts) {
    const index = text.indexOf(part, position)
    if (index < 0) return false
    position = index + part.length
  }
  return true
}
