/** The upgrade request with which an API server reads the source of a move for the machine that receives it. */
import * as z from 'zod'
import { tryParseObject } from '../../encoding/json.ts'

export const MOVE_SOURCE_PATH = '/move-source'
/** The response for a state directory that the Unit has not created. */
export const STATE_ABSENT_CODE = 410
/** The content that the server provides itself: the `AuthorizedPull`s that the receiver needs, as JSON. */
export const IMAGES_CONTENT = 'images'

/** The part of the request that the receiver chooses. */
export const SourceContent = z.discriminatedUnion('content', [
  z.object({ content: z.literal('rsync') }),
  z.object({ content: z.literal('large-files') }),
  z.object({ content: z.literal('second-disk') }),
  z.object({ content: z.literal('manifest'), hashKey: z.hex().length(32) }),
])
export type SourceContent = z.infer<typeof SourceContent>

const SourceRequest = z.object({
  read: SourceContent,
  source: z.union([
    z.object({ volume: z.string().regex(/^[a-z0-9][a-z0-9.-]*$/) }),
    z.object({ stateDirectory: z.string().refine(isBelowRoot), unitNames: z.array(z.string()) }),
  ]),
  /** The agent refuses a final pass while the data is in use. */
  isFinal: z.boolean(),
})
export type SourceRequest = z.infer<typeof SourceRequest>

export function sourceQuery(request: SourceRequest): URLSearchParams {
  return new URLSearchParams({ request: JSON.stringify(request) })
}

/** Returns undefined for an invalid query. */
export function parseSourceQuery(query: URLSearchParams): SourceRequest | undefined {
  return SourceRequest.safeParse(tryParseObject(query.get('request') ?? '')).data
}

function isBelowRoot(path: string): boolean {
  return path.split('/').every((segment) => !['', '.', '..'].includes(segment))
}
