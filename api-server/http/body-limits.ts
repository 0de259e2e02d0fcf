/**
 * Limits on request bodies. The server adds defaults and managedFields, and patches accumulate, so a stored object can
 * exceed the limits for a new one. Writes to an existing object therefore get limits derived from its stored form.
 */
import type { IncomingHttpHeaders } from 'node:http'
import { countValues, MAX_VALUES } from '../../lib/encoding/json-scan.ts'

export interface BodyLimits {
  readonly bytes: number
  readonly values: number
  /** YAML that is not JSON takes about fifty times as long to parse, and blocks other requests meanwhile. */
  readonly yamlBytes: number
  readonly yamlTokens: number
}

export const DEFAULT_LIMITS: BodyLimits = {
  bytes: 3 * 1024 * 1024,
  values: MAX_VALUES,
  yamlBytes: 256 * 1024,
  yamlTokens: 15_000,
}

/** Go and Python clients escape a single byte as `\u003c`. */
const ESCAPE_FACTOR = 6
const MAX_BYTES = 64 * 1024 * 1024
const TOKENS_PER_YAML_VALUE = 10
const MAX_YAML_VALUES = 10_000
/** Objects up to this size fit the default limits in every encoding. */
const SMALL_BYTES = 2_048

/** Whether the server renders this JSON as block YAML on request. Larger documents stay JSON, which is valid YAML. */
export function rendersAsYaml(json: string): boolean {
  return json.length <= DEFAULT_LIMITS.yamlBytes && countValues(json) <= MAX_YAML_VALUES
}

/** Whether a request's body cannot exceed the default limits. Only JSON is known not to expand when it is decoded. */
export function isSmallJson(headers: IncomingHttpHeaders): boolean {
  return /^[\w/+-]+json$/.test(headers['content-type'] ?? '') && Number(headers['content-length']) < MAX_VALUES
}

/** The limits for an update or patch of the object whose current JSON is `stored`. */
export function limitsFor(stored: Buffer | undefined): BodyLimits {
  if (stored === undefined || stored.length <= SMALL_BYTES) return DEFAULT_LIMITS
  const json = stored.toString()
  const values = countValues(json)
  const bytes = Math.min(MAX_BYTES, ESCAPE_FACTOR * stored.length)
  const isYaml = rendersAsYaml(json)
  return {
    bytes: Math.max(DEFAULT_LIMITS.bytes, bytes),
    // A merge patch may delete every value and add as many.
    values: Math.max(DEFAULT_LIMITS.values, 2 * values),
    yamlBytes: Math.max(DEFAULT_LIMITS.yamlBytes, isYaml ? bytes : 0),
    yamlTokens: Math.max(DEFAULT_LIMITS.yamlTokens, isYaml ? TOKENS_PER_YAML_VALUE * values : 0),
  }
}
