/** Opens the provider of a zone. */
import { parseToken, parseTsigKey } from '../acme/credentials.ts'
import { openCloudflare } from './cloudflare.ts'
import type { Provider, ProviderAddress } from './provider.ts'
import { openRfc2136 } from './rfc2136.ts'

/** `key` is the text of a TSIG key or an API token. The signal also applies to the provider's later requests. */
export async function openProvider(
  address: ProviderAddress & { readonly provider: string },
  key: string,
  signal: AbortSignal,
): Promise<Provider> {
  if (address.provider === 'cloudflare') return await openCloudflare(address, parseToken(key), signal)
  return await openRfc2136(address, parseTsigKey(key), signal)
}
