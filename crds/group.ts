/** The API group that all Flotilla kinds share. */
export const FLOTILLA = { group: 'flotilla.dev', version: 'v1', categories: ['flotilla'] } as const

/** Namespace of the machines' heartbeat Leases. */
export const MACHINE_LEASES = 'flotilla-machines'

/** The Lease in the `default` namespace that elects the leader of the controllers. */
export const CONTROLLERS_LEASE = 'flotilla-controllers'

/** The namespace in which kubectl looks for the Events of cluster-scoped objects. */
export const EVENT_NAMESPACE = 'default'

/** Units are cluster-scoped; budgets in this namespace cover them. */
export const UNITS_NAMESPACE = 'default'

/** The source component of Events that record user actions. Stored Events and scripts depend on this spelling. */
export const USER_ACTION_SOURCE = 'people'

/** The documented name of that source in field selectors. */
export const USER_ACTION_SELECTOR_VALUE = 'user-actions'
