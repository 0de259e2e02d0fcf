/** Describes what a fleet lacks of the secure defaults. Pure. */

export interface Protections {
  readonly isEncrypted: boolean
  readonly deniesLegacyClients: boolean
  readonly hasLiveRestore: boolean
}

export const NO_PROTECTIONS: Protections = { isEncrypted: false, deniesLegacyClients: false, hasLiveRestore: false }

const EXPOSURES: readonly { protection: keyof Protections; risk: string; command: string }[] = [
  {
    protection: 'isEncrypted',
    risk: 'traffic between machines, including requests that arrived over HTTPS, is not encrypted',
    command: 'flotilla network set wireguard',
  },
  {
    protection: 'deniesLegacyClients',
    risk: 'any local user can write etcd v2 keys (port 4001), and on a server become root everywhere (port 49153)',
    command: 'flotilla legacy-clients deny',
  },
  {
    protection: 'hasLiveRestore',
    risk: 'without live-restore, a restart of Docker stops all pods of its machine',
    command: 'flotilla machine live-restore',
  },
]

export const SECURING_COMMANDS = EXPOSURES.map(({ command }) => command)

/** One warning for each missing protection, with the command that adds it. */
export function describeExposures(protections: Protections): string[] {
  const missing = EXPOSURES.filter(({ protection }) => !protections[protection])
  return missing.map(({ risk, command }) => `warning: ${risk}\n  to fix it, run: ${command}`)
}
