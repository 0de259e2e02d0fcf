/** How a host that restarted without shutting down is reported. */

/** A Machine's condition for a day after a crash, and the exit reason of the containers that the crash has stopped. */
export const HOST_CRASHED = 'HostCrashed'
/** The condition's usual reason, which is a notice. */
export const UNCLEAN_SHUTDOWN = 'UncleanShutdown'
/** The condition's reason while the crashes are a problem. */
export const REPEATED_CRASHES = 'RepeatedCrashes'
