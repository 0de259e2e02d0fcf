/** Parses host names, and reads their DNSNames. */
import { isIP } from 'node:net'
import { domainToASCII } from 'node:url'
import { checkHostName, type DNSName } from '../../../../crds/dns/dns-name.ts'
import { DNS_NAMES } from '../../../../lib/client/resources.ts'
import { readObjectIfExists } from '../../../../lib/domain/operations/client/objects.ts'
import { retryTransient } from '../../../../lib/domain/operations/client/retry.ts'
import type { Session } from '../../client/session.ts'

const RETRY_MS = 30_000

/** Returns the name in lowercase Punycode, without a trailing dot. */
export function parseHostName(written: string): string {
  const name = domainToASCII(written).replace(/\.$/, '')
  // The conversion drops the path of a URL.
  if (/[/\\?#]/.test(written) || isIP(name) !== 0 || checkHostName(name) !== undefined)
    throw new Error(`${JSON.stringify(written)} is not a DNS name; specify a name such as shop.example`)
  return name
}

/** Undefined if the name is not maintained. */
export function findName({ api, signal }: Session, host: string): Promise<DNSName | undefined> {
  const untilMs = performance.now() + RETRY_MS
  return retryTransient(signal, () => readObjectIfExists(api, DNS_NAMES, host, { signal }), { untilMs })
}
