import { TransientError } from './errors.ts'

/** The CA refused a request and specified when to retry it. */
export class RetryAfterError extends TransientError {
  readonly retryAtMs: number
  /** Whether the delay applies to all requests instead of one certificate. */
  readonly isAccountWide: boolean

  constructor(message: string, retryAtMs: number, isAccountWide: boolean) {
    super(message)
    this.name = 'RetryAfterError'
    this.retryAtMs = retryAtMs
    this.isAccountWide = isAccountWide
  }
}
