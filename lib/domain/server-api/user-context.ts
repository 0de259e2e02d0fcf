/** The facts that the console needs, and that a tenant cannot read from any object. Runs in browsers too. */

/** GET returns a `UserContext`. */
export const USER_CONTEXT_PATH = '/flotilla.dev/user-context'

export interface UserContext {
  /** The namespaces in which the caller has a RoleBinding and may list pods, sorted by name. */
  readonly namespaces: readonly string[]
  /** Why no backup can be taken. */
  readonly backupRefusal?: string | undefined
}
