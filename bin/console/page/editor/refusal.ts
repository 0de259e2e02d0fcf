/** Maps the server's validation errors to editor lines. */
import type { Mark, Written } from './manifest.ts'

interface Refused {
  readonly message: string
  readonly causes?: readonly { readonly field?: string; readonly message?: string }[]
}

/** Returns nothing if the error names no field. The field `patch` refers to the whole request. */
export function marksOfRefusal({ message, causes = [] }: Refused, { lineOf }: Pick<Written, 'lineOf'>): Mark[] {
  const unknown = [...message.matchAll(/(?:unknown|duplicate) field "([^"]+)"/g)]
  return [
    ...causes.flatMap(({ field, message: why = '' }) =>
      field && field !== 'patch' ? [{ line: lineOf(field, why), message: `${field}: ${why}` }] : [],
    ),
    ...unknown.map(([what, field = '']) => ({ line: lineOf(field), message: what })),
  ]
}
