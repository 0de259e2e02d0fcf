/**
 * Creates this machine's Machine and keeps its status current, also after another writer changed it, for example by
 * setting Ready to Unknown during an outage. Ready is set only while the lease is valid; otherwise the lifecycle
 * controller would set it to Unknown again, and the two would overwrite each other in a loop.
 */
import type { Logger } from 'pino'
import { MACHINE_LEASES } from '../../crds/group.ts'
import type { Condition } from '../../crds/kind/metadata.ts'
import { Lease } from '../../crds/kubernetes/index.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop, type Loop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { readBootID } from '../../lib/os/boot.ts'
import { type Clock, sleep, systemClock } from '../../lib/time/clock.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import type { ConditionRegistry } from './conditions.ts'
import { hasValidLease } from './heartbeat.ts'
import type { RebootReporter } from './reboots.ts'
import { listValidConditions, type MachineFacts, statusChange } from './status.ts'

/**
 * Two machines with the same name (from a cloned image or a duplicate host name) would run every unit twice and
 * overwrite each other's status. An agent whose Machine has a different machine ID therefore logs an error and does
 * nothing for as long as the other machine renews its lease.
 */
interface NameGuardOptions {
  readonly client: Pick<ApiClient, 'get'>
  readonly machineName: string
  /** This machine's ID. '' disables the check. */
  readonly machineID: string
  readonly leaseDurationMs: number
  readonly log: Pick<Logger, 'error' | 'info'>
  readonly clock?: Clock
}

const DEADLINE_MS = 1_000

/**
 * Resolves when no other live machine uses the name, or `signal` aborts. Does not wait if the server is unreachable at
 * startup: the cached objects were scheduled to this machine.
 */
export async function waitUntilNameIsFree(options: NameGuardOptions, signal: AbortSignal): Promise<void> {
  const { machineName, machineID, leaseDurationMs, log, clock = systemClock } = options
  const other = await otherOwner(options, signal)
  if (other === undefined) return
  while (!signal.aborted) {
    const before = await leaseVersion(options, signal)
    if (!(await sleep(clock, leaseDurationMs, signal))) return
    // A dead or reinstalled machine does not renew for a whole lease duration.
    if (before !== undefined && (await leaseVersion(options, signal)) === before) {
      log.info(
        { machine: machineName, machineID, other },
        'taking over the name of a machine that no longer renews its lease',
      )
      return
    }
    log.error(
      { machine: machineName, machineID, other },
      'another running machine uses this name; give this machine a unique name',
    )
  }
}

async function otherOwner({ client, machineName, machineID }: NameGuardOptions, signal: AbortSignal) {
  const call = { timeoutMs: scaledTimeout(DEADLINE_MS), signal }
  const machine = await client.get(Machine, machineName, call).catch(() => undefined) // see above
  const owner = machine?.status?.machineID
  return !owner || !machineID || owner === machineID ? undefined : owner
}

/** Undefined if the server is unreachable. */
async function leaseVersion(
  { client, machineName }: NameGuardOptions,
  signal: AbortSignal,
): Promise<string | undefined> {
  try {
    const lease = await client.get(Lease, machineName, {
      namespace: MACHINE_LEASES,
      timeoutMs: scaledTimeout(DEADLINE_MS),
      signal,
    })
    return lease.metadata.resourceVersion
  } catch (error) {
    return isApiError(error, 404) ? 'none' : undefined
  }
}

interface RegistrationOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly leaseDurationMs: number
  /** Reads the machine's state, once a minute and after `wake`. */
  readonly readMachineFacts: () => Promise<MachineFacts>
  readonly conditions?: ConditionRegistry
  readonly reboots?: RebootReporter
  /** Called whenever the Machine changes. */
  readonly onMachine?: (machine: Readonly<Machine>) => void
  readonly log: Logger
}

export interface Registration extends Runnable {
  /** Requests a status update. */
  readonly wake: () => void
  /** Like `wake`, but without coalescing, for a change that a command is waiting for. */
  readonly wakeNow: () => void
  /** Ends the wait for the first renewal, and requests a status update if Ready is waiting for the lease. */
  readonly onLeaseRenewed: () => void
  /** The Machine's conditions as last read or written. */
  readonly storedConditions: () => readonly Condition[]
}

interface RegistrationState {
  readonly loop: Loop
  /** Resolves at the first renewal of the lease. */
  readonly renewed: Promise<void>
  /** The Machine as last read or written. */
  known: Readonly<Machine> | undefined
  isUrgent: boolean
}

const RESYNC_MS = 60_000
const RETRY_MS = 1_000
/** How long the first status waits for the first renewal, so that it normally includes Ready. */
const FIRST_RENEWAL_MS = 1_000
/** A service manager that restarts within this window causes one write instead of two. */
const COALESCE_MS = 50

export function registration(options: RegistrationOptions): Registration {
  let markRenewed = (): void => {}
  const renewed = new Promise<void>((resolve) => {
    markRenewed = resolve
  })
  const state: RegistrationState = { loop: createLoop(), renewed, known: undefined, isUrgent: false }
  const { wake } = state.loop
  options.conditions?.subscribe(wake)
  const wakeNow = (): void => {
    state.isUrgent = true
    wake()
  }
  const onLeaseRenewed = (): void => {
    markRenewed()
    if (needsLease(state.known)) wake()
  }
  const bootID = readBootID()
  const storedConditions = (): readonly Condition[] => listValidConditions(state.known?.status, bootID)
  return {
    name: 'registration',
    wake,
    wakeNow,
    storedConditions,
    onLeaseRenewed,
    start: (signal) => run(options, state, signal),
  }
}

function needsLease(machine: Readonly<Machine> | undefined): boolean {
  return (findCondition(machine?.status?.conditions, 'Ready')?.status ?? 'Unknown') === 'Unknown'
}

async function run(options: RegistrationOptions, state: RegistrationState, signal: AbortSignal): Promise<void> {
  const { client, machineName, onMachine, log } = options
  const { loop } = state
  const informer = createInformer({
    client,
    log,
    kind: Machine,
    fieldSelector: fieldEquals('metadata.name', machineName),
    onChange: () => {
      const machine = informer.get(machineName)
      if (machine) onMachine?.(machine)
      loop.wake()
    },
    // A restored server has an older version than the one that this agent has last written.
    onList: () => {
      state.known = informer.get(machineName)
    },
  })
  const watching = informer.start(signal)
  const firstRenewal = Promise.race([state.renewed, sleep(systemClock, FIRST_RENEWAL_MS, signal)])
  const checkLease = () => firstRenewal.then(() => hasValidLease(options, signal))
  let lastLogged: string | undefined
  const onError = (error: unknown): void => {
    const why = String(error)
    log[why === lastLogged ? 'debug' : 'warn']({ err: error }, 'failed to register the machine')
    lastLogged = why
  }
  const sync = async (): Promise<Result> => {
    state.isUrgent = false
    // Register without waiting for the watch, so that scheduling can begin sooner.
    const cached = informer.get(machineName)
    state.known = cached === undefined ? undefined : newest(cached, state.known)
    state.known = await register(options, state.known, checkLease, signal)
    return needsLease(state.known) ? { requeueAfterMs: RETRY_MS } : DONE
  }
  const coalesceMs = (): number => (state.isUrgent ? 0 : COALESCE_MS)
  await loop.run({ sync, resyncMs: RESYNC_MS, retry: { delayMs: RETRY_MS, onError }, coalesceMs }, signal)
  await watching
}

async function register(
  { client, machineName, readMachineFacts, conditions, reboots, log }: RegistrationOptions,
  known: Readonly<Machine> | undefined,
  checkLease: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<Readonly<Machine>> {
  const [machine, facts, isLeaseValid] = await Promise.all([
    known ?? readOrCreate(client, machineName, signal),
    readMachineFacts(),
    needsLease(known) && checkLease(),
  ])
  const isAwaitingLease = needsLease(machine) && !isLeaseValid
  const status = statusChange(machine, { ...facts, isAwaitingLease, reports: conditions?.collect(machine) }, new Date())
  if (status === undefined) return machine
  log.info({ machine: machineName, fields: Object.keys(status) }, 'machine status changed')
  const hasRebooted = status.bootID !== undefined && machine.status?.bootID !== undefined
  const reboot = hasRebooted ? await reboots?.buildStatus(machine, { signal }) : undefined
  // In a merge patch, null removes the time of an earlier reboot.
  const body = { status: { ...status, ...(reboot && { lastReboot: { downTime: null, ...reboot } }) } }
  const updated = await client.patch(Machine, machineName, { type: 'merge', subresource: 'status', body, signal })
  if (reboot) reboots?.recordEvent(updated, reboot)
  return updated
}

async function readOrCreate(client: ApiClient, name: string, signal: AbortSignal): Promise<Machine> {
  try {
    return await client.get(Machine, name, { signal })
  } catch (error) {
    if (!isApiError(error, 404)) throw error
    return await client.create(Machine, { metadata: { name }, spec: {} }, { signal })
  }
}

function newest(
  one: Readonly<Machine> | undefined,
  other: Readonly<Machine> | undefined,
): Readonly<Machine> | undefined {
  if (one === undefined || other === undefined) return one ?? other
  return Number(other.metadata.resourceVersion) > Number(one.metadata.resourceVersion) ? other : one
}
