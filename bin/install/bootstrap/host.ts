/** The context that all steps of a bootstrap share. */
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import { hasExpired } from '../../../lib/domain/access/bootstrap-token.ts'
import type { Address, BootstrapUrl } from '../../../lib/domain/join/bootstrap-url.ts'
import { findExternalAddress } from '../../../lib/os/external-address.ts'
import type { Identity } from './channel.ts'
import type { Peer } from './election.ts'
import { BootstrapFailedError, type Directories, type StateFile } from './state.ts'

export interface BootstrapOptions extends Directories {
  readonly url: BootstrapUrl
  /** The machine name. Defaults to the host name. */
  readonly name?: string | undefined
  /** The address at which the other hosts reach this one. */
  readonly address?: string | undefined
  readonly listen?: Address | undefined
  /** If false, the user starts the server and the agent with the printed commands. */
  readonly installsServices: boolean
  /** Settings for both the server and the agent, by environment variable. */
  readonly settings: ReadonlyMap<string, string>
}

export interface Host extends BootstrapOptions {
  readonly identity: Identity
  readonly state: StateFile
  readonly signal: AbortSignal
  /** Prints a line unless it repeats the previous one. */
  readonly report: (message: string, phase?: 'working' | 'ready') => Promise<void>
}

/** The elected servers, the founder first. Empty during the election. */
export const serversOf = ({ state }: Host): readonly Peer[] => state.current.ballot.servers ?? []

export function roleOf(host: Host): 'founder' | 'server' | 'machine' {
  const index = serversOf(host).findIndex(({ id }) => id === host.identity.id)
  return index === 0 ? 'founder' : index > 0 ? 'server' : 'machine'
}

export const JOIN_HINT = 'to join a running fleet, use the URL from "flotilla token create --url" on a server'

/** Call before every use of the secret: an expired secret authenticates neither this host nor the others. */
export function requireUnexpired({ url }: Pick<Host, 'url'>): void {
  if (!hasExpired(url, Date.now())) return
  throw new BootstrapFailedError(
    `the bootstrap URL expired at ${url.expiresAt?.toISOString()}, and this host's clock reads ${new Date().toISOString()}: for a new fleet, run "flotilla token create --bootstrap" again; ${JOIN_HINT}`,
  )
}

export const isLoopback = (address: string): boolean => isIP(address) !== 0 && /^(?:127\.|::1$)/.test(address)

/** The first preferred address that etcd can bind, which excludes one behind NAT, or else the external address. */
export function chooseOwnAddress(preferred: readonly (string | undefined)[]): string {
  const own = Object.values(networkInterfaces()).flatMap((infos = []) => infos.map(({ address }) => address))
  const found = preferred.find((one) => one !== undefined && (isLoopback(one) || own.includes(one)))
  const address = found ?? findExternalAddress()
  if (address === undefined) throw new Error('this host has no network address yet')
  return address
}
