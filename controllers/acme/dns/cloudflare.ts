/** Cloudflare's DNS API, version 4. */

import type { Zone } from '../../../lib/acme/zones.ts'
import { type HttpResponse, httpRequest, WEB_HEADERS } from '../../../lib/http/request.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { type Provider, TTL_SECONDS } from './provider.ts'

const TIMEOUT_MS = 30_000
const MAX_RESPONSE_BYTES = 1024 * 1024

/** A zone or a record. */
interface Item {
  readonly id: string
  readonly name: string
  readonly content?: string
  readonly name_servers?: readonly string[]
}

export async function openCloudflare({ name: domain, server }: Zone, token: string, signal: AbortSignal) {
  const headers = { ...WEB_HEADERS, authorization: `Bearer ${token}`, 'content-type': 'application/json' }
  const call = (method: string, path: string, body?: object): Promise<readonly Item[]> => {
    const options = { method, headers, body: JSON.stringify(body), timeoutMs: TIMEOUT_MS, decompress: true, signal }
    return httpRequest(server + path, options, readResult).catch((error: unknown) => {
      throw new Error(`the Cloudflare request ${method} ${path} failed: ${errorMessage(error)}`)
    })
  }
  let zone: Item | undefined
  // The configured name may be a subdomain of the zone.
  for (let name = domain; !zone && name.includes('.'); name = name.slice(name.indexOf('.') + 1))
    zone = (await call('GET', `/zones?name=${name}`)).find((each) => each.name === name)
  if (!zone) throw new Error(`Cloudflare lists no zone for ${domain}; check that the token may read the zone`)
  const records = `/zones/${zone.id}/dns_records`
  const find = async (name: string, value: string) =>
    (await call('GET', `${records}?type=TXT&name.exact=${name}`)).filter(
      (record) => record.name === name && record.content?.replaceAll('"', '') === value,
    )
  return {
    add: async (name, value) => {
      const record = { type: 'TXT', name, content: `"${value}"`, ttl: TTL_SECONDS }
      if ((await find(name, value)).length === 0) await call('POST', records, record)
    },
    remove: async (name, value) => {
      for (const { id } of await find(name, value)) await call('DELETE', `${records}/${id}`)
    },
    nameservers: zone.name_servers ?? [],
  } satisfies Provider
}

async function readResult({ ok, status, read }: HttpResponse): Promise<readonly Item[]> {
  if (status >= 300 && status < 400) throw new Error('unexpected redirect')
  const text = (await read(MAX_RESPONSE_BYTES)).toString()
  const { result, errors = [] } = text.startsWith('{') ? JSON.parse(text) : { result: undefined }
  if (ok && result) return result
  throw new Error([`HTTP ${status}`, ...errors.map(({ message }: Error) => message)].join(': '))
}
