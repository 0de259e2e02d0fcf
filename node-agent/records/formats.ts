/** Converts records to the text of their files, and back. */

export interface Format<T> {
  /** Throws if the text is damaged. */
  parse(text: string): T
  stringify(value: T): string
}

/** Such as a zod schema. */
export interface Schema<T> {
  parse(value: unknown): T
}

interface JsonLayout {
  readonly indent?: number
  readonly endsWithNewline?: boolean
}

export const TEXT: Format<string> = { parse: (text) => text, stringify: (text) => text }

export function json<T>(schema: Schema<T>, { indent, endsWithNewline }: JsonLayout = {}): Format<T> {
  return {
    parse: (text) => schema.parse(JSON.parse(text)),
    stringify: (value) => JSON.stringify(value, undefined, indent) + (endsWithNewline ? '\n' : ''),
  }
}

/** For a value that has no schema, and keeps all of its fields. `validate` rejects it by throwing or returning false. */
export function looseJson<T>(validate?: (value: T) => unknown): Format<T> {
  const parse = (value: unknown): T => {
    if (value === null || validate?.(value as T) === false) throw new Error('invalid contents')
    return value as T
  }
  return json({ parse })
}
