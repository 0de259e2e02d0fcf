/**
 * Pagination with fleet's default `token_limit`. A token is two little-endian 16-bit numbers, limit and page, in
 * base64url. Each page is taken from the list as it is at the time of the request.
 */
import { FleetApiError } from './call.ts'

export const PAGE_LIMIT = 100
const TOKEN_BYTES = 4

interface Page<T> {
  readonly items: readonly T[]
  readonly nextPageToken: string | undefined
}

/** Throws a 400 for an invalid token. A list that fills its pages exactly ends with an empty page. */
export function pageOf<T>(all: readonly T[], query: URLSearchParams): Page<T> {
  const page = pageNumber(query.getAll('nextPageToken'))
  const start = (page - 1) * PAGE_LIMIT
  if (start >= all.length) return { items: [], nextPageToken: undefined }
  const stop = start + PAGE_LIMIT
  return { items: all.slice(start, stop), nextPageToken: stop <= all.length ? tokenOf(page + 1) : undefined }
}

export function tokenOf(page: number, limit = PAGE_LIMIT): string {
  const bytes = Buffer.alloc(TOKEN_BYTES)
  bytes.writeUInt16LE(limit, 0)
  bytes.writeUInt16LE(page % 0x1_0000, 2)
  return bytes.toString('base64').replaceAll('+', '-').replaceAll('/', '_')
}

function pageNumber(tokens: readonly string[]): number {
  if (tokens.length > 1) throw new FleetApiError(400, 'too many values for page token')
  const [token = ''] = tokens
  if (token === '') return 1
  const bytes = decodeToken(token)
  if (bytes.length < TOKEN_BYTES) throw new FleetApiError(400, 'unexpected EOF')
  if (bytes.readUInt16LE(0) !== PAGE_LIMIT) throw new FleetApiError(400, `token limit must be ${PAGE_LIMIT}`)
  const page = bytes.readUInt16LE(2)
  if (page === 0) throw new FleetApiError(400, 'token page must be greater than zero')
  return page
}

/** Reports the same offset as Go's decoder: the first invalid byte, or the start of an incomplete group of four. */
function decodeToken(token: string): Buffer {
  const digits = token.replace(/={1,2}$/, '')
  const stray = digits.search(/[^0-9A-Za-z_-]/)
  const isWhole = token.length % 4 === 0
  if (stray >= 0 || !isWhole) {
    const at = stray >= 0 ? stray : token.length - (token.length % 4)
    throw new FleetApiError(400, `illegal base64 data at input byte ${at}`)
  }
  return Buffer.from(digits, 'base64url')
}

/** Omits an empty list, like all empty fields. */
export function listBody(name: string, items: readonly unknown[], nextPageToken: string | undefined): object {
  return { ...(nextPageToken !== undefined && { nextPageToken }), ...(items.length > 0 && { [name]: items }) }
}

export const byText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)
