/**
 * Parses the [X-Fleet] section of a unit file as fleet does. Section and option names are case sensitive, repeated
 * options accumulate, and unknown options are ignored.
 */
import { parseUnitName } from './unit-name.ts'

export interface XFleet {
  /** The first value of the first spelling that is present. */
  readonly machineId: string | undefined
  readonly machineOf: readonly string[]
  /** Unparsed. Entries that are not a single `key=value` have no effect (see `keyValue`). */
  readonly machineMetadata: readonly string[]
  /** One glob per entry. A value in the file may contain several, separated by whitespace. */
  readonly conflicts: readonly string[]
  readonly replaces: readonly string[]
  readonly global: boolean
  /** The current names of all options that are present, even with an unusable value. */
  readonly presentOptions: ReadonlySet<string>
}

/** Each option with its accepted legacy spellings. For MachineID, the first one present wins. */
const SPELLINGS = {
  MachineID: ['MachineID', 'X-ConditionMachineID', 'X-ConditionMachineBootID'],
  MachineOf: ['X-ConditionMachineOf', 'MachineOf'],
  MachineMetadata: ['X-ConditionMachineMetadata', 'MachineMetadata'],
  Conflicts: ['X-Conflicts', 'Conflicts'],
  Replaces: ['Replaces'],
  Global: ['Global'],
} as const

const TRUE = new Set(['true', 'yes', '1', 'on', 't'])

const EMPTY: XFleet = {
  machineId: undefined,
  machineOf: [],
  machineMetadata: [],
  conflicts: [],
  replaces: [],
  global: false,
  presentOptions: new Set(),
}

/** If `unitName` is passed, the specifiers %n, %N, %p and %i are expanded. */
export function readXFleet(content: string, unitName?: string): XFleet {
  if (!content.includes('[X-Fleet]')) return EMPTY
  const options = readSection(content)
  const expand = unitName === undefined ? (value: string) => value : specifiersOf(unitName)
  const all = (option: keyof typeof SPELLINGS) =>
    SPELLINGS[option].flatMap((spelling) => options.get(spelling) ?? []).map(expand)
  return {
    machineId: all('MachineID')[0],
    machineOf: all('MachineOf'),
    machineMetadata: all('MachineMetadata'),
    conflicts: all('Conflicts').flatMap((value) => value.split(/\s+/).filter(Boolean)),
    replaces: all('Replaces'),
    global: TRUE.has((all('Global').at(-1) ?? '').toLowerCase()),
    presentOptions: new Set(
      Object.entries(SPELLINGS).flatMap(([name, each]) => (each.some((s) => options.has(s)) ? [name] : [])),
    ),
  }
}

export const FAILOVER_MODES = ['reschedule', 'exclusive', 'none'] as const

/** Flotilla's own options, with which a plain unit file sets the fields of the same names. */
interface FailoverOptions {
  readonly failover: (typeof FAILOVER_MODES)[number] | undefined
  readonly disposableState: boolean
}

export function readFailoverOptions(content: string): FailoverOptions {
  const options = content.includes('[X-Fleet]') ? readSection(content) : undefined
  const lastValue = (name: string): string => options?.get(name)?.at(-1)?.toLowerCase() ?? ''
  return {
    failover: FAILOVER_MODES.find((mode) => mode === lastValue('Failover')),
    disposableState: TRUE.has(lastValue('DisposableState')),
  }
}

export interface IgnoredOption {
  /** Undefined if the option is effective. */
  readonly why?: string
  /** The valid option names, if this one is unknown. */
  readonly options?: readonly string[]
}

const OPTIONS: readonly string[] = [...Object.values(SPELLINGS).flat(), 'Failover', 'DisposableState']
const FALSE = new Set(['false', 'no', '0', 'off', 'f', ''])

/** Detects [X-Fleet] settings that fleet silently ignores. The reason is appended to `KEY=`. */
export function ignoredInXFleet(key: string, value: string): IgnoredOption {
  if (!OPTIONS.includes(key)) return { why: ' is ignored: unknown option', options: OPTIONS }
  const isGiven = (option: keyof typeof SPELLINGS): boolean => SPELLINGS[option].some((spelling) => spelling === key)
  const values = unquote(value)
  if (key === 'Failover' && !FAILOVER_MODES.some((mode) => mode === values.at(-1)?.toLowerCase()))
    return { why: `${value} is ignored: use one of ${FAILOVER_MODES.join(', ')}` }
  const isBoolean = isGiven('Global') || key === 'DisposableState'
  const isNeither = isBoolean && !TRUE.has(value.toLowerCase()) && !FALSE.has(value.toLowerCase())
  if (isNeither) return { why: `${value} is treated as false; use true or false` }
  const pattern = isGiven('MachineOf') ? values.find((each) => /[*?[]/.test(each)) : undefined
  if (pattern !== undefined) return { why: `${pattern} matches no unit: use a full unit name, not a pattern` }
  const pair = isGiven('MachineMetadata') ? values.find((each) => !keyValue(each) || each.includes('!=')) : undefined
  if (pair === undefined) return {}
  if (pair.includes('!='))
    return { why: `${pair} matches no machine: to exclude a value, use NotIn in spec.placement.machineSelector` }
  return { why: `${pair} is ignored: use a single key=value pair, or quote several as in "a=b" "c=d"` }
}

/** Returns undefined unless the text has exactly one `=` and both sides are non-empty. fleet ignores other forms. */
export function keyValue(text: string): readonly [key: string, value: string] | undefined {
  const [key = '', value = '', ...more] = text.split('=')
  return key && value && more.length === 0 ? [key, value] : undefined
}

function readSection(content: string): ReadonlyMap<string, readonly string[]> {
  const options = new Map<string, string[]>()
  let inside = false
  for (const line of logicalLines(content)) {
    if (line.startsWith('[')) inside = line === '[X-Fleet]'
    else if (inside && line !== '' && !line.startsWith('#') && !line.startsWith(';')) addOption(options, line)
  }
  return options
}

/** Trims lines and joins those that end in a backslash. The backslash remains part of the value. */
function logicalLines(content: string): string[] {
  const lines: string[] = []
  let open = false
  for (const line of content.split('\n').map((each) => each.trim())) {
    if (open) lines.push(`${lines.pop() ?? ''}\n${line}`)
    else lines.push(line)
    open = line.endsWith('\\')
  }
  return lines
}

function addOption(options: Map<string, string[]>, line: string): void {
  const equals = line.indexOf('=')
  if (equals < 0) return
  const name = line.slice(0, equals).trim()
  const values = options.get(name) ?? []
  for (const value of unquote(line.slice(equals + 1).trim())) values.push(value)
  options.set(name, values)
}

/** `"a=b" "c=d"` is two values. Text that is not enclosed in quotes is one. */
function unquote(value: string): string[] {
  if (value.length < 2 || !value.startsWith('"') || !value.endsWith('"')) return [value]
  const values = ['']
  let quoted = false
  for (const character of value) {
    if (character === '"') quoted = !quoted
    else if (character === ' ' && !quoted) values.push('')
    else values.push(`${values.pop() ?? ''}${character}`)
  }
  return values.filter(Boolean)
}

/** Plain replacement, in fleet's order: there is no `%%`. */
function specifiersOf(unitName: string): (value: string) => string {
  const { prefix, instance = '' } = parseUnitName(unitName)
  const stem = unitName.slice(0, unitName.lastIndexOf('.'))
  return (value) =>
    value.includes('%')
      ? value
          .replaceAll('%n', () => unitName)
          .replaceAll('%N', () => stem)
          .replaceAll('%p', () => prefix)
          .replaceAll('%i', () => instance)
      : value
}
