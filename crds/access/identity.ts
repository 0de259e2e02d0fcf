/** A user from `flotilla user create`, and the Secret of their token. */
export interface TokenHolder {
  readonly user: string
  readonly secretName: string
}

export interface Identity {
  readonly user: string
  readonly groups: readonly string[]
  readonly uid?: string | undefined
  /** Extra attributes from the token or the impersonation headers. */
  readonly extra?: Readonly<Record<string, readonly string[]>> | undefined
  /** The user token behind this identity, also through impersonation or a requested ServiceAccount token. */
  readonly heldBy?: TokenHolder | undefined
  /** The Secret to which a ServiceAccount's token is bound. */
  readonly boundSecret?: { readonly name: string; readonly uid: string } | undefined
}

export interface Credential {
  readonly identity: Identity
  /** Expiry in Unix milliseconds, or `Infinity` if it is valid until revoked. */
  readonly expiresAtMs: number
}

export const MASTERS_GROUP = 'system:masters'
export const AUTHENTICATED_GROUP = 'system:authenticated'
export const MACHINES_GROUP = 'flotilla:machines'
export const CONTROLLERS_USER = 'flotilla:controllers'
export const API_SERVER_USER = 'flotilla:api-server'
/** The user of requests to the dedicated etcd v2 listener. */
export const ETCD_V2_USER = 'flotilla:legacy-v2'
/** The user of requests to the dedicated fleet v1 listener. */
export const FLEET_V1_USER = 'flotilla:legacy-fleet'
export const ANONYMOUS: Identity = { user: 'system:anonymous', groups: ['system:unauthenticated'] }

const MACHINE_PREFIX = 'machine:'

export function machineUser(name: string): string {
  return MACHINE_PREFIX + name
}

const SERVER_PREFIX = 'server:'

/** The user of a host that is joining as a server. */
export function serverUser(name: string): string {
  return SERVER_PREFIX + name
}

export function serverOf({ user, groups }: Identity): string | undefined {
  if (!user.startsWith(SERVER_PREFIX) || !groups.includes(MASTERS_GROUP)) return undefined
  return user.slice(SERVER_PREFIX.length) || undefined
}

/** The machine name of an identity. Both the user name and the group must match. */
export function machineOf({ user, groups }: Identity): string | undefined {
  if (!user.startsWith(MACHINE_PREFIX) || !groups.includes(MACHINES_GROUP)) return undefined
  return user.slice(MACHINE_PREFIX.length) || undefined
}

/** Whether the user name or a group is that of a machine, even if the other is not. */
export function claimsToBeMachine({ user, groups }: Identity): boolean {
  return user.startsWith(MACHINE_PREFIX) || groups.includes(MACHINES_GROUP)
}

const COMPONENT_PREFIXES = [CONTROLLERS_USER, API_SERVER_USER, MACHINE_PREFIX, 'system:kube-', 'system:node:']

/** Whether the user is a controller or an agent, as opposed to a person or a program that acts for one. */
export function isComponentUser(user: string): boolean {
  return COMPONENT_PREFIXES.some((prefix) => user.startsWith(prefix))
}

const SYSTEM_PREFIXES = ['system:', 'flotilla:', MACHINE_PREFIX, SERVER_PREFIX]

/** Whether a user or group name is reserved for system components. */
export function isSystemName(name: string): boolean {
  return SYSTEM_PREFIXES.some((prefix) => name.startsWith(prefix))
}
