/** The Machine condition that exists, and is True, while a loop of the agent keeps failing or is stuck. */
export const RECONCILE_FAILING = 'ReconcileFailing'
