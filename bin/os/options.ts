/** Options and default directories that the `os` commands share. */
import { homedir } from 'node:os'
import { join } from 'node:path'
import { InvalidArgumentError, Option } from 'commander'

type Environment = Readonly<Record<string, string | undefined>>

export const MIB = 1024 * 1024
export const GIB = 1024 * MIB

/** Separate from a fleet's data directory, which `apt purge flotilla` deletes. */
export function osDataDirectory(env: Environment): string {
  return join(env.XDG_DATA_HOME || join(env.HOME || homedir(), '.local/share'), 'flotilla-os')
}

export function defaultKeysDirectory(env: Environment): string {
  return join(osDataDirectory(env), 'keys')
}

export function keysOption(): Option {
  return new Option('--keys <dir>', 'directory of the signing key (default: ~/.local/share/flotilla-os/keys)')
}

export function defaultCacheDirectory(env: Environment): string {
  return join(env.XDG_CACHE_HOME || join(env.HOME || homedir(), '.cache'), 'flotilla-os')
}

/** Bytes of a size such as 512M, 2G or 2Gi; units are powers of 1024. Undefined if the text is not a size. */
export function bytesOf(text: string): number | undefined {
  const [, digits, unit] = /^([1-9]\d{0,6})([MGT])(?:i|iB|B)?$/i.exec(text) ?? []
  return unit === undefined ? undefined : Number(digits) * MIB * 1024 ** 'MGT'.indexOf(unit.toUpperCase())
}

export function parseSize(text: string): number {
  const bytes = bytesOf(text)
  if (bytes === undefined) throw new InvalidArgumentError('Expected a size such as 512M or 8G.')
  return bytes
}

export function formatSize(bytes: number): string {
  return bytes >= GIB ? `${(bytes / GIB).toFixed(1)} GiB` : `${Math.ceil(bytes / MIB)} MiB`
}
