/** Maps the server's validation errors to editor lines. */
import type { Mark, ParsedManifest } from './manifest.ts'

interface ServerError {
  readonly message: string
  readonly causes?: readonly { readonly field?: string; readonly message?: string }[]
}

/** Returns nothing if the error names no field. The field `patch` refers to the whole request. */
export function marksForServerError(
  { message, causes = [] }: ServerError,
  { lineOf }: Pick<ParsedManifest, 'lineOf'>,
): Mark[] {
  const unknown = [...message.matchAll(/(?:unknown|duplicate) field "([^"]+)"/g)]
  return [
    ...causes.flatMap(({ field, message: why = '' }) =>
      field && field !== 'patch' ? [{ line: lineOf(field, why), message: `${field}: ${why}` }] : [],
    ),
    ...unknown.map(([what, field = '']) => ({ line: lineOf(field), message: what })),
  ]
}
