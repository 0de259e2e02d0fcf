/** The settings in Docker's daemon.json that put its default bridge into the pod network. Pure. */
import { isDeepStrictEqual } from 'node:util'
import { type Ipv4Range, parseRange, sizeOf } from '../../../crds/subnet/ipv4-range.ts'
import { gatewayOf } from '../../../lib/domain/network/subnet-network.ts'

export type Settings = Readonly<Record<string, unknown>>

export const DAEMON_FILE = '/etc/docker/daemon.json'
/** Half of a smaller range has no room for a gateway, the probe and a container. */
const LONGEST_PREFIX = 28

/** Docker cannot join until the administrator changes something. The message names it. */
export class OverlayConflict extends Error {}

/**
 * Docker rejects overlapping networks, so the two bridges divide the machine's range. Pods get the upper half, which
 * contains the probe's address. Undefined if the range is too small.
 */
export function splitRange(cidr: string): { readonly docker: Ipv4Range; readonly pods: Ipv4Range } | undefined {
  const range = parseRange(cidr)
  if (range === undefined || range.length > LONGEST_PREFIX) return undefined
  const length = range.length + 1
  return { docker: { first: range.first, length }, pods: { first: range.first + sizeOf(range) / 2, length } }
}

export function overlaySettings({
  range,
  mtu,
  dnsAddress,
}: Readonly<{ range: string; mtu: number; dnsAddress: string }>) {
  const { docker } = splitRange(range) ?? {}
  if (docker === undefined)
    throw new OverlayConflict(
      `${range} is too small to share with pods; use a prefixLength of at most ${LONGEST_PREFIX}`,
    )
  // The agent's own rules masquerade, and exempt traffic within the pod network.
  return { bip: `${gatewayOf(docker)}/${docker.length}`, mtu, 'ip-masq': false, dns: [dnsAddress] }
}
export type OverlaySettings = ReturnType<typeof overlaySettings>

/** `file` without the settings that the agent wrote. A value that the administrator has changed since is kept. */
export function withoutOverlaySettings(file: Settings, written: readonly Settings[]): Settings {
  const isOwn = (key: string) => written.some((settings) => isDeepStrictEqual(settings[key], file[key]))
  return Object.fromEntries(Object.entries(file).filter(([key]) => !isOwn(key)))
}

const BRIDGE_SETTINGS = ['bridge', 'fixed-cidr', 'default-gateway', 'config-file']

/**
 * The settings to add to those of the administrator, which are never replaced. `commandLine` is any text that contains
 * dockerd's flags: it refuses to start if a flag is also in the file.
 */
export function missingSettings(wanted: OverlaySettings, theirs: Settings, commandLine: string): Settings {
  const flags = flagsIn(commandLine)
  const flag = [...BRIDGE_SETTINGS, 'bip', 'mtu', 'ip-masq'].find((name) => flags.has(name))
  if (flag !== undefined) throw new OverlayConflict(`docker.service passes --${flag} to dockerd; remove that flag`)
  const differs = (key: 'bip' | 'ip-masq') => key in theirs && theirs[key] !== wanted[key]
  const conflict = [
    ...BRIDGE_SETTINGS.filter((key) => theirs[key]),
    ...(['bip', 'ip-masq'] as const).filter(differs),
    ...(Number(theirs.mtu) > wanted.mtu ? ['mtu'] : []),
  ][0]
  if (conflict !== undefined) throw new OverlayConflict(`${DAEMON_FILE} sets "${conflict}"; remove that setting`)
  return Object.fromEntries(Object.entries(wanted).filter(([key]) => !(key in theirs) && !flags.has(key)))
}

/** The names of the long flags, and `bridge` for `-b`. */
export function flagsIn(commandLine: string): ReadonlySet<string> {
  const words = commandLine.split(/[\s="']+/)
  return new Set(words.flatMap((word) => (word === '-b' ? 'bridge' : word.startsWith('--') ? word.slice(2) : [])))
}

/** Throws if the file is not a JSON object, so that it is never overwritten. */
export function parseSettings(text: string): Settings {
  try {
    const value: unknown = text.trim() === '' ? {} : JSON.parse(text)
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Settings
  } catch {
    // reported below
  }
  throw new OverlayConflict(`${DAEMON_FILE} is not a JSON object; correct it`)
}
