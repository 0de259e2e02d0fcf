/** The formats of the keys' values. Tests check what the components write against them. */

interface TextFormat {
  readonly description: string
  readonly pattern: RegExp
}

export const TEXT_FORMATS = {
  boolean: { description: '`true` or `false`', pattern: /^(?:true|false)$/ },
  integer: { description: 'integer', pattern: /^\d+$/ },
  time: { description: 'RFC 3339 time', pattern: /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z$/ },
  name: { description: 'name', pattern: /^[^\s/,]+$/ },
  uid: { description: 'UID', pattern: /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/ },
  list: { description: 'comma-separated list', pattern: /^[^\s"]*$/ },
} as const satisfies Record<string, TextFormat>

/**
 * An array lists the possible values. `text` is any string, whose form the key's description gives. The schema of a
 * `json` value is in the directory json.
 */
export type ValueFormat = keyof typeof TEXT_FORMATS | 'text' | 'json' | readonly string[]
