/**
 * Names of a lab's resources. Everything outside the data directory starts with `fl<id>`, so that labs never collide
 * and leftovers can be found after a crash without any saved state.
 */
import { createHash } from 'node:crypto'
import { realpath } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'

export interface LabNames {
  /** Six hex digits, derived from the real path of the data directory. */
  readonly id: string
  /** `fl<id>`; also the name of the bridge's network namespace and of the lab's cgroup. */
  readonly prefix: string
  readonly dataDir: string
  readonly runDir: string
  readonly bridge: string
  /** The veth end in the host's namespace, and its peer on the bridge. */
  readonly rootLink: string
  readonly rootPort: string
}

/** The data directory need not exist. */
export async function labNames(dataDir: string): Promise<LabNames> {
  const real = await realpathOfMissing(resolve(dataDir))
  const id = createHash('sha256').update(real).digest('hex').slice(0, 6)
  const prefix = `fl${id}`
  return {
    id,
    prefix,
    dataDir: real,
    runDir: `/run/${prefix}`,
    bridge: `${prefix}-br`,
    rootLink: `${prefix}-up`,
    rootPort: `${prefix}-root`,
  }
}

export function machineNetns(names: LabNames, machine: string): string {
  return `${names.prefix}-${machine}`
}

/** The bridge port of the machine with this host number: at most 12 of the 15 characters the kernel allows. */
export function machinePort(names: LabNames, hostNumber: number): string {
  return `${names.prefix}-${hostNumber}`
}

/** Stable across recreation, so that the ARP caches of peers stay valid. Otherwise they need 37 s to recover. */
export function machineMac(names: LabNames, machine: string): string {
  const digest = createHash('sha256').update(`${names.id}/${machine}`).digest()
  return ['02', ...[...digest.subarray(0, 5)].map((byte) => byte.toString(16).padStart(2, '0'))].join(':')
}

/** Requires an RFC 1123 label, because the name is used for the hostname, a directory and a namespace. */
export function checkMachineName(name: string): void {
  if (!/^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/.test(name))
    throw new Error(
      `machine name '${name}' must be 1-63 lowercase letters, digits or '-', and must not start or end with '-'`,
    )
}

export function belongsTo(names: LabNames, name: string): boolean {
  return name === names.prefix || name.startsWith(`${names.prefix}-`)
}

/** Also resolves missing paths, because `down` must find the lab of a deleted data directory. */
async function realpathOfMissing(path: string): Promise<string> {
  try {
    return await realpath(path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || path === '/') throw error
    return join(await realpathOfMissing(dirname(path)), basename(path))
  }
}
