/**
 * The agent's side of cluster DNS. It writes the records to disk, and a separate process serves them, so DNS survives
 * agent restarts. Without a systemd service for that process, the agent serves DNS itself.
 */

import { isDeepStrictEqual } from 'node:util'
import { run } from '../../lib/os/command.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { createCacheWriter } from '../cache-writer.ts'
import { type Checkpoint, createCheckpoint } from '../last-known.ts'
import type { ConditionRegistry } from '../machine/conditions.ts'
import type { MachineNetwork } from '../network/index.ts'
import { claimableAddress } from '../network/service-overlap.ts'
import type { Objects } from '../services/known-services.ts'
import { ensureDnsAddress, removeDnsAddress } from './address.ts'
import { type StoredRecords, setMemoryRecords } from './memory-records.ts'
import type { DnsState } from './name-servers.ts'
import { buildDnsRecords } from './records.ts'
import {
  ADDRESS_FILE,
  DEFAULT_ADDRESS,
  type DnsServerOptions,
  RECORDS_FILE,
  STATE_FILE,
  type StoredAddress,
  serveDns,
} from './server.ts'

const SERVICE = 'flotilla-names.service'
/** Present only if a DNS server loops back to the machine. */
const NAMES_READY = 'NamesReady'

export interface DnsManagerOptions extends DnsServerOptions {
  readonly network: Pick<MachineNetwork, 'machines' | 'services'>
  /** Whether this machine's systemd may have the service. */
  readonly hasDnsService: boolean
  /** Called on each `sync`; undefined means that there is no problem to report. */
  readonly onState?: ((state: DnsState | undefined) => void) | undefined
}

export interface DnsManager {
  /** Resolves once the server can read the records. They are rebuilt only if `objects` or the machines are new. */
  sync(objects: Objects): Promise<void>
  /** Call after the signal has fired. `isPermanent` means that the pod network was removed. */
  stop(isPermanent: boolean): Promise<void>
}

/** Returns the manager's `onState`. */
export function ownDnsCondition(conditions: ConditionRegistry): (state: DnsState | undefined) => void {
  const owner = conditions.own([NAMES_READY])
  return (state) => {
    if (state === undefined) return owner.set([])
    const { isReady, message } = state
    const reason = isReady ? 'PassedOver' : 'LeadsBack'
    owner.set([{ type: NAMES_READY, status: isReady ? 'True' : 'False', reason, message }])
  }
}

export function createDnsManager(options: DnsManagerOptions, signal: AbortSignal): DnsManager {
  const { network, onState, log } = options
  const kept = createCheckpoint<StoredRecords>(options.dataDir, RECORDS_FILE, systemClock.monotonicMs)
  const stateFile = createCheckpoint<DnsState>(options.dataDir, STATE_FILE, systemClock.monotonicMs)
  const addressFile = createCheckpoint<StoredAddress>(options.dataDir, ADDRESS_FILE, systemClock.monotonicMs)
  let stored: StoredAddress | undefined
  const moveTo = async (address: string | undefined): Promise<void> => {
    stored ??= (await addressFile.read()) ?? DEFAULT_ADDRESS
    if (stored.address === address) return
    await addressFile.save({ address }, true)
    if (stored.address !== undefined) await removeDnsAddress(stored.address)
    stored = { address }
    written = undefined
  }
  const resolve = async (): Promise<void> => {
    if (!(options.hasDnsService && (await startService()))) await serveDns(options, signal)
  }
  const publish = createPublisher(options, kept, signal)
  let resolving: Promise<void> | undefined
  let written: { readonly objects: Objects; readonly machines: ReadonlyMap<string, string> } | undefined
  return {
    sync: async (objects) => {
      const address = claimableAddress(network.services(), 'dnsAddress')
      await moveTo(address)
      resolving ??= resolve().catch((error: unknown) => log.error({ err: error }, 'failed to start the DNS server'))
      const machines = network.machines()
      if (written?.objects !== objects || !isDeepStrictEqual(written.machines, machines)) {
        written = undefined
        await publish([...buildDnsRecords({ ...objects, machines, dnsAddress: network.services().dnsAddress })])
        written = { objects, machines }
      }
      if (address !== undefined) await ensureDnsAddress(address)
      onState?.(await stateFile.read())
    },
    stop: async (isPermanent) => {
      await resolving
      if (!isPermanent) return
      if (options.hasDnsService) await run('systemctl', ['stop', SERVICE])
      setMemoryRecords(options.dataDir, undefined)
      await Promise.all([kept.remove(), stateFile.remove(), addressFile.remove()])
      onState?.(undefined)
    },
  }
}

/** The returned function saves the records, and keeps them in memory for as long as the disk is behind. */
function createPublisher(
  { dataDir, log }: DnsManagerOptions,
  file: Checkpoint<StoredRecords>,
  signal: AbortSignal,
): (records: StoredRecords) => Promise<void> {
  const writeCache = createCacheWriter('DNS records', log, signal)
  let unsaved: StoredRecords | undefined
  return async (records) => {
    unsaved = records
    await writeCache(async () => {
      await file.save(records, true)
      if (unsaved !== records) return
      unsaved = undefined
      setMemoryRecords(dataDir, undefined)
    })
    if (unsaved) setMemoryRecords(dataDir, unsaved)
  }
}

/** Returns false if the service does not exist. */
async function startService(): Promise<boolean> {
  const { code } = await run('systemctl', ['start', '--no-block', SERVICE])
  return code === 0
}
