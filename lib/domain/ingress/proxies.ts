/** The fleet's settings for proxies in front of it. They are annotations of the built-in IngressClass. Pure. */

import { PROXY_PROTOCOL_FROM, TRUSTED_PROXIES } from '../../../crds/keys/ingress.ts'
import type { IngressClass } from './class.ts'
import { parseRanges, sourceAcl } from './features/option.ts'
import { when } from './syntax.ts'

export interface FrontProxies {
  /** The ranges whose `X-Forwarded-*` headers are believed. */
  readonly trusted: readonly string[] | undefined
  /** The ranges whose connections must begin with a PROXY protocol header. */
  readonly proxyProtocol: readonly string[] | undefined
}

/** An invalid list trusts no address. */
export function readFrontProxies(builtIn: Pick<IngressClass, 'metadata'> | undefined): FrontProxies {
  const read = (key: string) => parseRanges(builtIn?.metadata.annotations?.[key] ?? '')
  return { trusted: read(TRUSTED_PROXIES), proxyProtocol: read(PROXY_PROTOCOL_FROM) }
}

export const connectionRules = ({ proxyProtocol }: FrontProxies): string[] =>
  when(proxyProtocol, ...sourceAcl('balancer', proxyProtocol), 'tcp-request connection expect-proxy layer4 if balancer')

const MAX_HOPS = 5

/**
 * Determines the client's address and scheme, and reports them to the backend. The client is the last address of
 * `X-Forwarded-For` that is not trusted, because it controls all entries before its own.
 */
export function clientRules({ trusted, proxyProtocol }: FrontProxies, scheme: 'http' | 'https'): string[] {
  const hops = Array.from({ length: MAX_HOPS }, (_, at) => `req.hdr_ip(x-forwarded-for,-${at + 1})`)
  const isForwarded = '{ var(txn.forwarded) -m found }'
  const set = (name: string, value: string) =>
    `http-request set-header ${name} ${value}${trusted ? ` unless ${isForwarded} { req.hdr(${name}) -m found }` : ''}`
  const isDirect = !trusted && !proxyProtocol
  return [
    `http-request set-var(txn.scheme) str(${scheme})`,
    // A load balancer that terminates TLS reports the port to which the client connected.
    ...when(proxyProtocol, 'http-request set-var(txn.scheme) str(https) if { fc_rcvd_proxy } { dst_port 443 }'),
    ...when(
      trusted,
      ...sourceAcl('trusted', trusted),
      'http-request set-var(txn.forwarded) bool(1) if trusted',
      'http-request set-var(txn.scheme) req.hdr(x-forwarded-proto,-1),lower if trusted { req.hdr(x-forwarded-proto,-1) -i http https }',
      ...hops.map(
        (hop, at) =>
          `http-request set-src ${hop} if trusted ${hops
            .slice(0, at + 1)
            .map((each) => `{ ${each} -m found }`)
            .join(' ')}`,
      ),
    ),
    'http-request del-header Forwarded',
    'http-request set-header X-Forwarded-For %[src]',
    'http-request set-header X-Real-IP %[src]',
    set('X-Forwarded-Host', '%[req.fhdr(host)]'),
    `http-request set-header X-Forwarded-Proto ${isDirect ? scheme : '%[var(txn.scheme)]'}`,
    set(
      'X-Forwarded-Port',
      isDirect ? (scheme === 'http' ? '80' : '443') : '%[var(txn.scheme),regsub(https,443),regsub(http,80)]',
    ),
  ]
}
