/** The cluster DNS address, which every machine has on its loopback interface. */
import { networkInterfaces } from 'node:os'
import { DNS_ADDRESS } from '../../crds/subnet/service-range.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'

const ON_LOOPBACK = [`${DNS_ADDRESS}/32`, 'dev', 'lo']

export async function ensureDnsAddress(): Promise<void> {
  const isThere = networkInterfaces().lo?.some(({ address }) => address === DNS_ADDRESS)
  if (!isThere) await runOrThrow('ip', ['address', 'replace', ...ON_LOOPBACK, 'scope', 'host'])
}

export async function removeDnsAddress(): Promise<void> {
  await run('ip', ['address', 'delete', ...ON_LOOPBACK])
}
