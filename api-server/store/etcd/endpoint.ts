/** One member of the etcd cluster, as one HTTP/2 connection. */
import {
  Client,
  type ClientDuplexStream,
  connectivityState,
  credentials,
  experimental,
  Metadata,
  type ServiceError,
} from '@grpc/grpc-js'
import type { EtcdResponse, WatchResponse } from './messages.ts'
import { methodOf } from './protocol.ts'

export interface EtcdTls {
  /** PEM. */
  readonly ca?: Uint8Array
  readonly certificate?: Uint8Array
  readonly key?: Uint8Array
  /** Name that every member's certificate carries; without it, each must carry the host of its URL. */
  readonly serverName?: string
  /** Where to connect instead, by URL: a `unix://PATH`, or an address behind NAT, which requires `serverName`. */
  readonly redirects?: ReadonlyMap<string, string>
  /**
   * Subscribes to certificate renewals and returns a function that unsubscribes. The fields above always hold the
   * current values, which new connections use.
   */
  readonly onRenewal?: (listener: () => void) => () => void
}

export interface CallLimits {
  readonly timeoutMs: number
  readonly signal?: AbortSignal | undefined
  /** Accepts a response from a member without a leader, for its status and local member list. */
  readonly leaderless?: boolean
}

export interface Endpoint {
  readonly url: string
  /** Whether a call would be sent at once. */
  readonly connected: boolean
  /** Rejects with grpc-js' ServiceError, or with the signal's reason. */
  call<T extends EtcdResponse>(
    method: `${'KV' | 'Cluster' | 'Maintenance'}.${string}`,
    request: object,
    limits: CallLimits,
  ): Promise<T>
  /**
   * Each watch has its own connection, so that unread or large responses do not block other calls. `close` closes the
   * stream and the connection. etcd sends at most `windowBytes` ahead of the reader.
   */
  watch(windowBytes?: number): { readonly stream: ClientDuplexStream<object, WatchResponse>; close(): void }
  close(): void
}

/**
 * etcd closes connections that ping more often than every 5 s, or without an active call. Keepalives detect a dead
 * connection within 9 s; unary calls also have deadlines.
 */
const KEEP_ALIVE = {
  'grpc.keepalive_time_ms': 6_000,
  'grpc.keepalive_timeout_ms': 3_000,
  'grpc.keepalive_permit_without_calls': 0,
}
const CHANNEL = {
  ...KEEP_ALIVE,
  // The store limits page sizes itself, and must be able to read anything that etcd accepted.
  'grpc.max_receive_message_length': -1,
  'grpc.max_send_message_length': -1,
  'grpc.initial_reconnect_backoff_ms': 50,
  'grpc.max_reconnect_backoff_ms': 500,
  'grpc.use_local_subchannel_pool': 1,
  'grpc.enable_channelz': 0,
  // Proxy environment variables are meant for external traffic.
  'grpc.enable_http_proxy': 0,
}

const HTTP2_DEFAULT_WINDOW_BYTES = 65_535

/** Makes a member without a leader fail calls and watches immediately instead of blocking them. */
function requireLeader(): Metadata {
  const metadata = new Metadata()
  metadata.set('hasleader', 'true')
  return metadata
}

/** Throws unless `url` is `http://HOST:PORT` or `https://HOST:PORT`. */
function addressOf(url: string): { readonly address: string; readonly secure: boolean } {
  const match = /^(https?):\/\/(\[[0-9a-fA-F:]+\]|[^:/[\]\s]+):(\d{1,5})\/?$/.exec(url)
  if (match === null) throw new Error(`"${url}" is not a valid etcd endpoint: use http(s)://HOST:PORT`)
  return { address: `${match[2]}:${match[3]}`, secure: match[1] === 'https' }
}

function credentialsOf(secure: boolean, tls: EtcdTls) {
  if (!secure) return credentials.createInsecure()
  if (tls.onRenewal !== undefined) {
    const provider = createCertificateProvider(tls, tls.onRenewal)
    return experimental.createCertificateProviderChannelCredentials(provider, provider)
  }
  const pem = (part: Uint8Array | undefined) => (part === undefined ? null : Buffer.from(part))
  return credentials.createSsl(pem(tls.ca), pem(tls.key), pem(tls.certificate))
}

function createCertificateProvider(
  tls: EtcdTls,
  follow: NonNullable<EtcdTls['onRenewal']>,
): experimental.CertificateProvider {
  const ends = new Map<object, () => void>()
  const pem = (part: Uint8Array = new Uint8Array()) => Buffer.from(part)
  const add = <T>(listener: (update: T) => void, latest: () => T): void => {
    const notify = () => listener(latest())
    ends.set(listener, follow(notify))
    notify()
  }
  const remove = (listener: object): void => {
    ends.get(listener)?.()
    ends.delete(listener)
  }
  return {
    addCaCertificateListener: (listener) => add(listener, () => ({ caCertificate: pem(tls.ca) })),
    addIdentityCertificateListener: (listener) =>
      add(listener, () => ({ certificate: pem(tls.certificate), privateKey: pem(tls.key) })),
    removeCaCertificateListener: remove,
    removeIdentityCertificateListener: remove,
  }
}

function channelOf(secure: boolean, { serverName }: EtcdTls) {
  return secure && serverName !== undefined ? { ...CHANNEL, 'grpc.ssl_target_name_override': serverName } : CHANNEL
}

export function createEndpoint(url: string, tls: EtcdTls): Endpoint {
  const redirect = tls.redirects?.get(url)
  const { address, secure } = redirect?.startsWith('unix://')
    ? { address: redirect, secure: false }
    : addressOf(redirect ?? url)
  const [trusted, channel] = [credentialsOf(secure, tls), channelOf(secure, tls)]
  const client = new Client(address, trusted, channel)
  return {
    url,
    get connected() {
      return client.getChannel().getConnectivityState(false) === connectivityState.READY
    },
    call: (method, request, limits) => unary(client, method, request, limits),
    watch(windowBytes = HTTP2_DEFAULT_WINDOW_BYTES) {
      const { path, requestSerialize, responseDeserialize } = methodOf('Watch.Watch')
      const own = new Client(address, trusted, { ...channel, 'grpc-node.flow_control_window': windowBytes })
      const answerOf = responseDeserialize as (bytes: Buffer) => WatchResponse
      const stream = own.makeBidiStreamRequest(path, requestSerialize, answerOf, requireLeader())
      return {
        stream,
        close() {
          // Cancelling emits a late error, which would otherwise be unhandled.
          stream.on('error', () => undefined)
          stream.cancel()
          own.close()
        },
      }
    },
    close: () => client.close(),
  }
}

/** grpc-js captures a stack trace for every call, which costs as much as the call itself. */
function withoutStack<T>(start: () => T): T {
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = 0
  try {
    return start()
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}

function unary<T extends EtcdResponse>(
  client: Client,
  method: Parameters<typeof methodOf>[0],
  request: object,
  { timeoutMs, signal, leaderless }: CallLimits,
): Promise<T> {
  const { path, requestSerialize, responseDeserialize } = methodOf(method)
  return new Promise<T>((resolve, reject) => {
    const settle = (error: ServiceError | null, answer?: object) => {
      signal?.removeEventListener('abort', cancel)
      if (signal?.aborted) reject(signal.reason)
      else if (error) reject(error)
      else resolve(answer as T)
    }
    const deadline = Date.now() + timeoutMs
    const options = { deadline }
    const start = () =>
      client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        leaderless ? new Metadata() : requireLeader(),
        options,
        settle,
      )
    const call = withoutStack(start)
    const cancel = () => call.cancel()
    signal?.addEventListener('abort', cancel, { once: true })
    if (signal?.aborted) cancel()
  })
}
