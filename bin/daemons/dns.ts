/** `flotilla dns`: the DNS server. It is a separate process so that it survives agent restarts. */
import { serveDns } from '../../node-agent/dns/server.ts'
import { createLog, openDataDir, stopSignal } from './daemon.ts'

export interface DnsFlags {
  readonly dataDir: string
  readonly logLevel: string
}

export async function runDns({ dataDir, logLevel }: DnsFlags): Promise<void> {
  await openDataDir(dataDir, { mayBeReadOnly: true })
  await serveDns({ dataDir, log: createLog(logLevel, 'names', { mayDropLines: true }) }, stopSignal())
}
