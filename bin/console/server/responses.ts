/** Security headers and the error type shared by all console responses. */

const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self' data:",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'self'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join('; ')

export const SECURITY_HEADERS = {
  'content-security-policy': POLICY,
  'x-frame-options': 'DENY',
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'cache-control': 'no-store',
}

/** For the terminal page: xterm.js injects inline styles. */
export const INLINE_STYLE_HEADERS = {
  'content-security-policy': POLICY.replace("style-src 'self'", "style-src 'self' 'unsafe-inline'"),
}

/** For proxied API responses, which contain user data: sandboxed in case one is opened as a page. */
export const SANDBOXED_HEADERS = { 'content-security-policy': `${POLICY}; sandbox` }

/** An HTTP error whose message is shown to the user. */
export class HttpError extends Error {
  readonly code: number
  constructor(code: number, message: string) {
    super(message)
    this.code = code
  }
}

export const unavailable = (why: string): HttpError => new HttpError(503, why)
