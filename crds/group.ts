/** Shared by every kind of our own. */
export const FLOTILLA = { group: 'flotilla.dev', version: 'v1', categories: ['flotilla'] } as const

/** Namespace of the machines' heartbeat Leases. */
export const MACHINE_LEASES = 'flotilla-machines'

/** The Lease in the `default` namespace that elects the leader of the controllers. */
export const CONTROLLERS_LEASE = 'flotilla-controllers'

/** An Event has a namespace. Those of cluster-scoped objects have this one, where kubectl looks for them. */
export const EVENT_NAMESPACE = 'default'

/** What Events that tell what people did say of their source. */
export const PEOPLE = 'people'
