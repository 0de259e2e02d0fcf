/** The addresses that an installed server on this host needs. It fails without them, so the agent leaves them free. */
import { watch } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { parseEnv } from 'node:util'

export interface Address {
  readonly host: string
  readonly port: number
}

export type ServerSettings = Readonly<Record<string, string | undefined>>

export const ETCD_CLIENT_PORT = 2379
const WILDCARDS = ['0.0.0.0', '::']

/** Empty if the host has no installed server. */
export async function readServerSettings(file: string | undefined): Promise<ServerSettings> {
  return file === undefined ? {} : (parseEnv(await readFile(file, 'utf8').catch(() => '')) as ServerSettings)
}

/** The installer writes the settings before it starts the server, so `onChange` comes in time to free an address. */
export function watchFile(file: string | undefined, onChange: () => void, signal: AbortSignal): void {
  if (file === undefined) return
  try {
    watch(dirname(file), { signal }, (_, name) => name === basename(file) && onChange()).on('error', onChange)
  } catch {
    // The directory does not exist; callers also poll.
  }
}

export function isReservedByServer(address: Address, settings: ServerSettings): boolean {
  const { FLOTILLA_ETCD_LISTEN_CLIENT: client, FLOTILLA_ETCD_ENDPOINTS: external, FLOTILLA_STORE: store } = settings
  // Without a listen address, the managed etcd uses the server's own, which may be loopback.
  const host = settings.FLOTILLA_ADVERTISE_HOST ?? parseAddress(settings.FLOTILLA_LISTEN ?? '')?.host ?? ''
  const byDefault = store === 'etcd' && !client && !external && !WILDCARDS.includes(host)
  const texts = [client, external, settings.FLOTILLA_LEGACY_LISTEN, byDefault ? `${host}:${ETCD_CLIENT_PORT}` : '']
  const reserved = texts.flatMap((text = '') => text.split(',')).flatMap((text) => parseAddress(text) ?? [])
  return reserved.some((other) => overlaps(other, address))
}

/** Whether a listener on one address keeps the other from being bound. */
export function overlaps(one: Address, other: Address): boolean {
  const isWildcard = WILDCARDS.includes(one.host) || WILDCARDS.includes(other.host)
  return one.port === other.port && (isWildcard || one.host === other.host)
}

/** Parses `HOST:PORT` or a URL. */
function parseAddress(text: string): Address | undefined {
  const url = text.includes('://') ? text.trim() : `tcp://${text.trim()}`
  if (!URL.canParse(url)) return undefined
  const { hostname, port } = new URL(url)
  return { host: hostname === 'localhost' ? '127.0.0.1' : hostname.replaceAll(/[[\]]/g, ''), port: Number(port) }
}
