/** Timeouts, the sizes of headers and bodies, and rate limits. */
import { answer, when } from '../syntax.ts'
import { COUNT, type Format, oneOf, option, RANGES, type RouteContext, sourceAcl, type Values } from './option.ts'

export const DEFAULT_TIMEOUT_S = 60
export const DEFAULT_TUNNEL_TIMEOUT_S = 3_600
/** HAProxy's timers end at 24.8 days. */
export const MAX_TIMEOUT_S = 24 * 86_400

const SECONDS: Format<number> = [
  'a duration such as "30", "30s" or "5m"',
  (value) => {
    const [, digits, unit] = /^(\d{1,9})([smh]?)$/.exec(value) ?? []
    const seconds = Number(digits) * (unit === 'h' ? 3_600 : unit === 'm' ? 60 : 1)
    return seconds > 0 ? Math.min(seconds, MAX_TIMEOUT_S) : undefined
  },
]
const BYTES: Format<number> = [
  'a size such as "8m"',
  (value) => {
    const [, digits, unit = ''] = /^(\d{1,12})(?:([kmg])i?)?$/.exec(value.toLowerCase()) ?? []
    const bytes = Number(digits) * 1_024 ** ['', 'k', 'm', 'g'].indexOf(unit)
    return Number.isSafeInteger(bytes) ? bytes : undefined
  },
]

export const LIMIT_OPTIONS = {
  connectTimeoutS: option(['connect-timeout', 'proxy-connect-timeout'], SECONDS),
  readTimeoutS: option(['read-timeout', 'proxy-read-timeout'], SECONDS),
  sendTimeoutS: option(['send-timeout', 'proxy-send-timeout'], SECONDS),
  /** 0 means no limit, as for the rate limits. */
  maxBodyBytes: option(['max-body-size', 'proxy-body-size'], BYTES),
  headerBytes: option('proxy-buffer-size', BYTES),
  perSecond: option('limit-rps', COUNT),
  perMinute: option('limit-rpm', COUNT),
  burstMultiplier: option('limit-burst-multiplier', COUNT),
  maxConcurrent: option('limit-connections', COUNT),
  unlimitedRanges: option(['limit-allowlist', 'limit-allowlist', 'limit-whitelist'], RANGES),
  limitStatus: option('limit-req-status-code', oneOf('429', '503')),
}
type Settings = Values<typeof LIMIT_OPTIONS>

/** Holds the 4 × 8 KiB that ingress-nginx accepts, and HAProxy's index of them. */
const MIN_HEADER_BYTES = 36 * 1_024
const MAX_HEADER_BYTES = 256 * 1_024
/** Reserved for the headers that the proxy adds. */
const REWRITE_BYTES = 8 * 1_024

/** HAProxy has one buffer size, so the largest setting applies to all Ingresses. */
export function bufferSettings(all: readonly Settings[]): string[] {
  const bytes = all.reduce((most, { headerBytes = 0 }) => Math.max(most, headerBytes), MIN_HEADER_BYTES)
  const size = Math.ceil(Math.min(bytes, MAX_HEADER_BYTES) / 1_024) * 1_024 + REWRITE_BYTES
  return [`tune.bufsize ${size}`, `tune.maxrewrite ${REWRITE_BYTES}`, 'tune.http.maxhdr 500']
}

export function timeoutRules({ connectTimeoutS, readTimeoutS, sendTimeoutS }: Settings): string[] {
  // HAProxy has one inactivity timeout for both directions.
  const idleS = sendTimeoutS ? Math.max(sendTimeoutS, readTimeoutS ?? DEFAULT_TIMEOUT_S) : (readTimeoutS ?? 0)
  return [
    ...when(connectTimeoutS, `timeout connect ${connectTimeoutS}s`),
    ...when(idleS, `timeout server ${idleS}s`, `timeout tunnel ${Math.max(idleS, DEFAULT_TUNNEL_TIMEOUT_S)}s`),
  ]
}

export function bodyRules({ maxBodyBytes: bytes }: Settings): string[] {
  return when(
    bytes,
    `${answer(413, 'the request body is too large')} if { req.hdr_val(content-length) gt ${bytes} }`,
    `http-request set-var(txn.body_limit) int(${bytes}) unless { req.hdr(content-length) -m found }`,
    'filter lua.body-limit',
  )
}

/** A stick table stores 32 bits, which wrap after 71 minutes of microseconds. */
const TIME_MASK = 2 ** 32 - 1
const MAX_BURST_US = 20 * 60e6

/**
 * nginx's leaky bucket. The table holds the time at which a client's bucket is empty, and each admitted request adds its
 * interval to that time.
 */
export function rateRules(settings: Settings, { id, declare }: RouteContext): string[] {
  const { perSecond, perMinute, burstMultiplier, maxConcurrent, unlimitedRanges, limitStatus = '503' } = settings
  const refuse = answer(Number(limitStatus), 'too many requests')
  const track = (counter: number, expiryS: number, stored: string): string => {
    declare(`backend ${id}:limit${counter}`, [`stick-table type ipv6 size 50k expire ${expiryS}s store ${stored}`])
    return `http-request track-sc${counter} src table ${id}:limit${counter}${unlimitedRanges ? ' unless unlimited' : ''}`
  }
  const bucket = (counter: number, periodUs: number, count = 0): string[] => {
    if (count === 0) return []
    const intervalUs = Math.ceil(periodUs / count)
    const burstUs = Math.min(intervalUs * count * (burstMultiplier || 5), MAX_BURST_US)
    const longestUs = burstUs + intervalUs + 1e6
    return [
      track(counter, Math.ceil(longestUs / 1e6), 'gpt0'),
      'http-request set-var(txn.now) date(0,us)',
      `http-request set-var(txn.level) sc_get_gpt0(${counter}),sub(txn.now),and(${TIME_MASK})`,
      `http-request set-var(txn.level) int(0) if !{ sc_get_gpt0(${counter}) gt 0 } || { var(txn.level) -m int gt ${longestUs} }`,
      `${refuse} if { var(txn.level) -m int gt ${burstUs} }`,
      `http-request sc-set-gpt0(${counter}) var(txn.level),add(txn.now),add(${intervalUs}),and(${TIME_MASK})`,
    ]
  }
  return [
    ...sourceAcl('unlimited', unlimitedRanges),
    ...(maxConcurrent ? [track(0, 10, 'conn_cur'), `${refuse} if { sc_conn_cur(0) gt ${maxConcurrent} }`] : []),
    ...bucket(1, 60e6, perMinute),
    ...bucket(2, 1e6, perSecond),
  ]
}
