/** The applications of the operations test, as their clients know them. */

export const STORES = ['db', 'ledger', 'notes'] as const
/** `site` is the README's Global unit, which no operation changes. */
export const REPLICATED = ['slow', 'web', 'site'] as const
export const DEPLOYED = ['slow', 'web'] as const
/** Stores its rows in a replicated database, which is never restored, and is reached through a DNS name. */
export const SHOP = 'shop'
export const WITH_ROWS = [...STORES, SHOP] as const
export const APPLICATIONS = [...WITH_ROWS, ...REPLICATED] as const
/** The tenant's Compose project, and its namespace. */
export const PROJECT = 'board'
export const PROJECT_LABEL = 'pod-security.kubernetes.io/enforce=baseline'
export const COMPOSE_SERVICES = ['web', 'notes'] as const

export type StoreName = (typeof STORES)[number]
export type DeployedName = (typeof DEPLOYED)[number]
export type ApplicationName = (typeof APPLICATIONS)[number]
export type NameWithRows = (typeof WITH_ROWS)[number]
/** An application that an operation can act on. */
export type SubjectName = Exclude<ApplicationName, typeof SHOP>

/** Each port also identifies the application's processes. */
export const PORTS: Readonly<Record<SubjectName, number>> = {
  db: 8091,
  ledger: 8092,
  notes: 8093,
  slow: 8080,
  web: 8094,
  site: 8082,
}

/** As the volume commands name them. */
export const VOLUMES: Readonly<Record<StoreName, readonly [string, ...string[]]>> = {
  db: ['pvc/default/data-db-0', 'pvc/default/wal-db-0'],
  ledger: ['unit/ledger.service'],
  notes: ['pvc/board/notes'],
}

export const WORKLOADS: Readonly<Record<DeployedName, string>> = {
  slow: 'unit/slow@.service',
  web: 'deployment/board/web',
}

export function isStore(name: string): name is StoreName {
  return STORES.some((store) => store === name)
}

export function hasRows(name: string): name is NameWithRows {
  return isStore(name) || name === SHOP
}

export function hostNameOf(application: ApplicationName): string {
  return `${application}.example`
}

export function storeOfVolume(volume: string): StoreName | undefined {
  return STORES.find((store) => VOLUMES[store].includes(volume))
}
