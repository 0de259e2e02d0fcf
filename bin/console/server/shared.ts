/**
 * The shared console, served over TLS with the API server's certificate. It has no credentials of its own: every API
 * request uses the token of the signed-in user.
 */
import { X509Certificate } from 'node:crypto'
import type { RequestListener } from 'node:http'
import { createServer as createTlsServer, type Server as TlsServer } from 'node:https'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import type { Logger } from 'pino'
import { type Address, addressText, parseListen } from '../../../api-server/address.ts'
import type { ApiServer } from '../../../api-server/main.ts'
import { listenError } from '../../../lib/http/serve.ts'
import { type KeyPair, readPair } from '../../../lib/pki/certificates.ts'
import { PAGE_DIR } from './assets.ts'
import { createCookieSessions } from './cookie-sessions.ts'
import { LIMITS, listen } from './listener.ts'
import type { OpenIdClient } from './oidc-login.ts'
import { createGuard, type OriginPolicy } from './origin-guard.ts'
import { createUpstream, type UpstreamSource } from './upstream.ts'
import { fetchUserName } from './user-name.ts'

export interface SharedConsoleOptions {
  /** `HOST:PORT` */
  readonly listen: string
  /** The public origin, if it is not an address of this host: `https://fleet.example.com`. */
  readonly origin: string | undefined
  readonly server: Pick<ApiServer, 'url' | 'pki'>
  readonly dataDir: string
  readonly openId: OpenIdClient | undefined
  /** Directory of the built page. */
  readonly page?: string
  readonly log: Logger
}

export interface SharedConsole {
  readonly url: string
  close(): Promise<void>
}

export async function startSharedConsole(options: SharedConsoleOptions): Promise<SharedConsole> {
  const { server: api, openId, page = PAGE_DIR, log } = options
  const address = parseListen(options.listen)
  let pair = await readServerKeyPair(options.dataDir)
  let port = 0
  const upstream = createUpstream(sourceOf(api))
  const guard = createGuard(
    options.origin === undefined ? certificateOriginPolicy(() => ({ pair, port })) : fixedOriginPolicy(options.origin),
  )
  const sessions = createCookieSessions({ nameOf: (proof) => fetchUserName(upstream, proof), openId })
  const createServer = (listener: RequestListener) =>
    createTlsServer({ ...LIMITS, cert: pair.certificate, key: pair.key }, listener)
  const listening = await listen({ guard, sessions, upstream, page, createServer }, address.host, [address.port]).catch(
    (cause: unknown) => {
      throw listenError({ api: 'the console', where: options.listen, flag: '--console-listen HOST:PORT' }, cause)
    },
  )
  port = listening.port
  const server = listening.server as TlsServer
  const renew = async (): Promise<void> => {
    pair = await readServerKeyPair(options.dataDir)
    server.setSecureContext({ cert: pair.certificate, key: pair.key })
  }
  const stopRenewing = api.pki.startRenewal(renew, log)
  const close = async (): Promise<void> => {
    await stopRenewing()
    await listening.close()
  }
  return { url: urlOf({ host: address.host, port }), close }
}

/** The API server's certificate, which also covers the console's names. */
async function readServerKeyPair(dataDir: string): Promise<KeyPair> {
  const pair = await readPair(join(dataDir, 'pki'), 'server')
  if (pair === undefined) throw new Error(`the server certificate or key in ${dataDir}/pki is missing or incomplete`)
  return pair
}

/** A kubeconfig without credentials: each request carries those of its user. */
function sourceOf({ url, pki }: Pick<ApiServer, 'url' | 'pki'>): UpstreamSource {
  return {
    version: () => pki.caCertificate,
    load: () => {
      const kubeconfig = new KubeConfig()
      const caData = Buffer.from(pki.caCertificate).toString('base64')
      kubeconfig.loadFromClusterAndUser({ name: 'fleet', server: url, caData, skipTLSVerify: false }, { name: '' })
      return { kubeconfig }
    },
  }
}

/** Accepts the host names that the certificate covers. */
function certificateOriginPolicy(own: () => { readonly pair: KeyPair; readonly port: number }): OriginPolicy {
  const advice = (origin: string): string =>
    `To serve the console at that address, start the server with --console-origin ${origin}`
  return {
    originOf: (host) => {
      const url = URL.canParse(`https://${host}`) ? new URL(`https://${host}`) : undefined
      const { pair, port } = own()
      if (url?.host !== host.toLowerCase() || Number(url.port || 443) !== port) return undefined
      const name = url.hostname.replace(/^\[(.*)\]$/, '$1')
      const certificate = new X509Certificate(pair.certificate)
      const isCovered = isIP(name) ? certificate.checkIP(name) : certificate.checkHost(name, { subject: 'never' })
      return isCovered === undefined ? undefined : url.origin
    },
    remedyFor: (host) => advice(`https://${host}`),
    remedyForPage: advice,
  }
}

function fixedOriginPolicy(origin: string): OriginPolicy {
  const { host: known } = new URL(origin)
  return {
    originOf: (host) => (host.toLowerCase() === known ? origin : undefined),
    remedyFor: () =>
      `Open ${origin} (set by --console-origin). A reverse proxy must forward the header "Host: ${known}".`,
    remedyForPage: (other) => `To serve the console at that address, start the server with --console-origin ${other}`,
  }
}

function urlOf({ host, port }: Address): string {
  const shown = host === '0.0.0.0' || host === '::' ? '127.0.0.1' : host
  return new URL(`https://${addressText({ host: shown, port })}`).origin
}
