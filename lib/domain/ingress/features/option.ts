/** The parts of a feature: the annotations that it parses, and the route for which it renders HAProxy's rules. */
import { isIP } from 'node:net'
import { INGRESS_PREFIX } from '../../../../crds/keys/ingress.ts'
import type { Pattern } from '../pattern.ts'
import type { User } from '../secrets.ts'
import { isTemplate } from '../syntax.ts'

export const NGINX = 'nginx.ingress.kubernetes.io/'

/** The expected form, and a parser that returns undefined for an invalid value. */
export type Format<T> = readonly [expected: string, parse: (value: string, namespace: string) => T | undefined]

export interface Option<T> {
  /** In order of precedence. */
  readonly keys: readonly string[]
  readonly format: Format<T>
  /** If set, an invalid value blocks the Ingress instead of being ignored. */
  readonly controls?: 'access' | 'routing'
  /** Replaces an invalid value where the default would be unsafe. */
  readonly fallback?: T
}

export type Values<O> = { readonly [K in keyof O]?: O[K] extends Option<infer T> ? T : never }

/** `names` is the name in both spellings, or Flotilla's name followed by those of ingress-nginx. */
export function option<T>(
  names: string | readonly string[],
  format: Format<T>,
  more: Partial<Option<T>> = {},
): Option<T> {
  const [own, ...nginx] = typeof names === 'string' ? [names, names] : names
  return { format, ...more, keys: [INGRESS_PREFIX + own, ...nginx.map((name) => NGINX + name), ...(more.keys ?? [])] }
}

export const ACCESS = { controls: 'access' } as const
export const ROUTING = { controls: 'routing' } as const

export interface RouteContext {
  /** `namespace:name` of the Ingress. */
  readonly id: string
  readonly path: string
  readonly pattern: Pattern | undefined
  /** Whether an Ingress lists the host under `spec.tls`. */
  readonly hasTls: boolean
  readonly users: readonly User[] | undefined
  /** The paths of the route's Service that other routes restrict, as regular expressions. */
  readonly restrictedPaths: () => readonly string[]
  /** Adds a section to the configuration, unless an equal one exists. */
  readonly declare: (title: string, lines: readonly string[]) => void
}

export const listOf = (value: string): string[] => value.split(',').flatMap((item) => item.trim() || [])

export const matching = (expected: string, pattern: RegExp): Format<string> => [
  expected,
  (value) => (pattern.test(value) ? value : undefined),
]

export const oneOf = <const T extends string>(...choices: T[]): Format<T> => [
  `one of ${choices.join(', ')}`,
  (value) => choices.find((choice) => choice.toLowerCase() === value.toLowerCase()),
]

export const BOOLEAN: Format<boolean> = [
  '"true" or "false"',
  (value) => (/^(true|t|1|on|false|f|0|off)$/i.test(value) ? /^(t|1|on)/i.test(value) : undefined),
]
export const COUNT: Format<number> = [
  'a whole number',
  (value) => (/^\d{1,9}$/.test(value) ? Number(value) : undefined),
]
/** The name of a header or cookie. */
export const NAME = matching('a name of letters, digits, "-", "_" and "."', /^[\w.-]{1,128}$/)
export const TEMPLATE: Format<string> = [
  'ASCII text without spaces, and with only supported variables such as $1, $host and $request_uri',
  (value) => (isTemplate(value) ? value : undefined),
]

function isRange(range: string): boolean {
  const [, address = '', length = '0'] = /^([0-9a-fA-F:.]{2,45})(?:\/(0|[1-9]\d{0,2}))?$/.exec(range) ?? []
  const family = isIP(address)
  return family !== 0 && Number(length) <= (family === 4 ? 32 : 128)
}

export function parseRanges(value: string): readonly string[] | undefined {
  const ranges = listOf(value)
  return ranges.length > 0 && ranges.every(isRange) ? ranges : undefined
}

export const RANGES: Format<readonly string[]> = ['a comma-separated list of addresses or CIDR ranges', parseRanges]

/** Defines the ACL `name`, which matches clients in these ranges. */
export const sourceAcl = (name: string, ranges: readonly string[] = []): string[] =>
  ranges.map((range) => `acl ${name} src ${range}`)
