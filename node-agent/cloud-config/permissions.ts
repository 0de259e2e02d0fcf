/** Validates file modes, including those that a YAML tool has rewritten in decimal (0644 as 420). */

/** A number that is the decimal form of one of these modes is assumed to be a mistake. */
const COMMON_MODES = new Set([
  0o400, 0o440, 0o444, 0o500, 0o550, 0o555, 0o600, 0o640, 0o644, 0o660, 0o664, 0o700, 0o750, 0o755, 0o775,
])

export const parseMode = (text: string): number => Number.parseInt(text, 8)

const octal = (mode: number): string => mode.toString(8).padStart(4, '0')

export function permissionsError(text: string): string | undefined {
  if (/^0o[0-7]+$/i.test(text)) return `${text} is not read here: write ${octal(parseMode(text.slice(2)))}`
  const decimal = /^[1-9]\d*$/.test(text) ? Number(text) : 0
  if (COMMON_MODES.has(decimal) && !COMMON_MODES.has(parseMode(text)))
    return `${text} is the decimal of ${octal(decimal)}, and means another mode here: write ${octal(decimal)}`
  if (!/^[0-7]+$/.test(text)) return `expected octal digits, not ${text}: write for example 0644`
  if (parseMode(text) > 0o777)
    return `${text} would lose its first digit, setuid, setgid or sticky: write ${octal(parseMode(text) % 0o1000)}, and set that bit with chmod in a unit`
  return undefined
}

/** Warns about a valid mode that is probably unintended. */
export function permissionsWarning(text: string): string | undefined {
  return text.length < 3 ? `${text} means ${octal(parseMode(text))}: write all four digits` : undefined
}
