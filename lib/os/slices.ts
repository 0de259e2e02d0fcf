/** The systemd slices that confine a machine's work. The host's own services and Flotilla's daemons stay outside them. */

/** Has the budget of memory and tasks, and less CPU and I/O weight than `system.slice`. */
export const WORKLOAD_SLICE = 'flotilla.slice'
/** Pods and Units have equal weights, because a container that requests no CPU would lose to any Unit. */
export const POD_SLICE = 'flotilla-pods.slice'
export const UNIT_SLICE = 'flotilla-units.slice'
/** Flotilla's own heavy work, such as backups. It has a low weight, and is stopped first if memory runs out. */
export const BACKGROUND_SLICE = 'flotilla-background.slice'
