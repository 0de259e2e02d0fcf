/** The timeouts are module state, which the release's code and the current code must share. */
export {
  COMMAND_TIMEOUT_MS,
  configureTimeouts,
  DEFAULT_LEASE_DURATION_MS,
  scaledTimeout,
} from '../../../lib/time/timeouts.ts'
