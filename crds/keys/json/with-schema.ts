import * as z from 'zod'
import { type JsonKey, jsonKey } from './key.ts'

/** The schema is built on first use, so that it does not slow the start of a command. */
export function withSchema<T>(key: string, build: () => z.ZodType<T>): JsonKey<T> & { readonly schema: z.ZodType<T> } {
  const schema = z.lazy(build)
  return { ...jsonKey(key, (value) => schema.safeParse(value).data), schema }
}
