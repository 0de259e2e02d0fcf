/** Shared flags. A flag overrides the environment (FLOTILLA_*), which overrides the default. */
import { readFile } from 'node:fs/promises'
import { createSecureContext } from 'node:tls'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { parseDurationMs } from '../../crds/kind/duration.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../lib/time/timeouts.ts'
import { describeFileError } from '../cli/terminal/failure.ts'

export const LEASE_SETTING = 'FLOTILLA_LEASE_DURATION'

const SHORTEST_MS = 2_000
const LONGEST_MS = 300_000

export interface LeaseDurationFlag {
  readonly leaseDuration: number
}

export const leaseDurationOption = (what: string) =>
  new Option('--lease-duration <duration>', what)
    .env(LEASE_SETTING)
    .argParser(parseLeaseDuration)
    .default(DEFAULT_LEASE_DURATION_MS, '8s')

/** Whether the user has chosen the lease, with the flag or its variable. It may still equal the default. */
export function isLeaseGiven(command: Command): boolean {
  return command.getOptionValueSource('leaseDuration') !== 'default'
}

/**
 * `--lease-duration`: how long a machine is considered alive after its last heartbeat. Returns milliseconds. Lease
 * objects support only whole seconds.
 */
export function parseLeaseDuration(text: string): number {
  const durationMs = parsed(text)
  if (durationMs % 1_000 !== 0 || durationMs < SHORTEST_MS || durationMs > LONGEST_MS)
    throw new InvalidArgumentError('Whole seconds, from 2s to 5m.')
  return durationMs
}

/** The lease that a command scales its timeouts by: its flag if it has one, else the environment, else the default. */
export function configuredLeaseMs(
  { leaseDuration }: Partial<LeaseDurationFlag>,
  env: Readonly<Record<string, string | undefined>>,
): number {
  const text = env[LEASE_SETTING]
  try {
    return leaseDuration ?? (text ? parseLeaseDuration(text) : DEFAULT_LEASE_DURATION_MS)
  } catch (cause) {
    throw new Error(`${LEASE_SETTING}=${text} is invalid: ${(cause as Error).message}`, { cause })
  }
}

function parsed(text: string): number {
  try {
    return parseDurationMs(text)
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message)
  }
}

export const kubeconfigOption = () =>
  new Option('--kubeconfig <file>', 'credentials and address of the API server').env('FLOTILLA_KUBECONFIG')

export const logLevelOption = () =>
  new Option('--log-level <level>', 'verbosity of the log on stderr')
    .env('FLOTILLA_LOG_LEVEL')
    .choices(['debug', 'info', 'warn', 'error', 'silent'])
    .default('warn')

interface TlsFiles {
  readonly ca?: string | undefined
  readonly cert?: string | undefined
  readonly key?: string | undefined
}

/**
 * Reads the `-ca`, `-cert` and `-key` PEM files of a flag family. Rejects if one is unreadable or they do not match.
 */
export async function readTlsFiles(flag: '--etcd' | '--legacy-tls', files: TlsFiles) {
  const read = async (what: keyof TlsFiles): Promise<Partial<Record<keyof TlsFiles, string>>> => {
    const file = files[what]
    if (file === undefined) return {}
    try {
      return { [what]: await readFile(file, 'utf8') }
    } catch (cause) {
      throw new Error(`${flag}-${what} ${file} cannot be read: ${describeFileError(cause)}`, { cause })
    }
  }
  const [ca, cert, key] = await Promise.all([read('ca'), read('cert'), read('key')])
  const all = { ...ca, ...cert, ...key }
  try {
    createSecureContext(all)
  } catch (cause) {
    const { message } = cause as Error
    throw new Error(`${flag}-cert, -key and -ca need PEM files, and the key must match the certificate: ${message}`, {
      cause,
    })
  }
  return all
}
