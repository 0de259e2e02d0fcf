/** The cluster DNS address, which every machine has on its loopback interface. */
import { networkInterfaces } from 'node:os'
import { NAMES_ADDRESS } from '../../crds/service-range.ts'
import { must, run } from '../../lib/command.ts'

const ON_LOOPBACK = [`${NAMES_ADDRESS}/32`, 'dev', 'lo']

export async function keepAddress(): Promise<void> {
  const isThere = networkInterfaces().lo?.some(({ address }) => address === NAMES_ADDRESS)
  if (!isThere) await must('ip', ['address', 'replace', ...ON_LOOPBACK, 'scope', 'host'])
}

export async function removeAddress(): Promise<void> {
  await run('ip', ['address', 'delete', ...ON_LOOPBACK])
}
