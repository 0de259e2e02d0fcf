/** Reads the keys whose values are JSON. */

/** An object or a pod template. */
export interface Annotated {
  readonly metadata?: { readonly annotations?: Readonly<Record<string, string>> | undefined } | undefined
}

/** Both functions return undefined for a missing or invalid value, because users and older servers store anything. */
export interface JsonKey<T> {
  readonly key: string
  parse(text: string | undefined): T | undefined
  /** Reads the object's annotation. */
  read(object: Annotated | undefined): T | undefined
}

export type ValueOf<Key> = Key extends JsonKey<infer T> ? T : never

/** `validate` returns undefined for an invalid value. */
export function jsonKey<T>(key: string, validate: (value: unknown) => T | undefined): JsonKey<T> {
  const parse = (text: string | undefined): T | undefined => {
    if (text === undefined) return undefined
    try {
      return validate(JSON.parse(text))
    } catch {
      return undefined
    }
  }
  return { key, parse, read: (object) => parse(object?.metadata?.annotations?.[key]) }
}
