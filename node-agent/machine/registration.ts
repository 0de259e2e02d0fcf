/**
 * Keeps this machine's Machine object: makes it when it is missing, and says what the machine is when that changes (also
 * when somebody else has changed what only we can know, such as a Ready that was turned Unknown in our absence).
 */
import type { Logger } from 'pino'
import { Lease } from '../../crds/core/index.ts'
import { MACHINE_LEASES } from '../../crds/group.ts'
import { Machine } from '../../crds/machine.ts'
import { isApiError } from '../../lib/api-error.ts'
import type { ApiClient } from '../../lib/client.ts'
import { type Clock, sleep, systemClock } from '../../lib/clock.ts'
import { createInformer } from '../../lib/informer.ts'
import { fieldEquals } from '../../lib/query.ts'
import type { Runnable } from '../../lib/runnable.ts'
import { scaledTimeout } from '../../lib/timeouts.ts'
import { createWaker, type Waker } from '../waker.ts'
import { type MachineFacts, statusChange } from './status.ts'

/**
 * Two machines with one name (a cloned image, a host name given twice) would run every unit of that name twice and
 * contradict each other about it for ever. So an agent that finds its Machine to be that of another machine-id first looks
 * whether that machine lives: as long as its lease is renewed, this one does nothing at all, and says so.
 */
interface NameGuardOptions {
  readonly client: Pick<ApiClient, 'get'>
  readonly machineName: string
  /** Of this machine; '' where it has none, which is nobody's. */
  readonly machineID: string
  readonly leaseDurationMs: number
  readonly log: Pick<Logger, 'error' | 'info'>
  readonly clock?: Clock
}

const DEADLINE_MS = 1_000

/**
 * Resolves when nobody else lives under the name, or `signal` fires. A server that does not answer is no reason to wait:
 * what this machine has on its disk was placed on it.
 */
export async function nameIsOurs(options: NameGuardOptions, signal: AbortSignal): Promise<void> {
  const { machineName, machineID, leaseDurationMs, log, clock = systemClock } = options
  const other = await otherOwner(options, signal)
  if (other === undefined) return
  while (!signal.aborted) {
    const before = await leaseVersion(options, signal)
    if (!(await sleep(clock, leaseDurationMs, signal))) return
    // One that has died or was installed anew is silent for a whole lease.
    if (before !== undefined && (await leaseVersion(options, signal)) === before) {
      log.info({ machine: machineName, machineID, other }, 'the name was that of a machine that is gone')
      return
    }
    log.error(
      { machine: machineName, machineID, other },
      'another machine lives under this name: give this one its own',
    )
  }
}

async function otherOwner({ client, machineName, machineID }: NameGuardOptions, signal: AbortSignal) {
  const call = { timeoutMs: scaledTimeout(DEADLINE_MS), signal }
  const machine = await client.get(Machine, machineName, call).catch(() => undefined) // see above
  const owner = machine?.status?.machineID
  return !owner || !machineID || owner === machineID ? undefined : owner
}

/** Undefined while the server does not answer. */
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
  /** What the machine is now; asked once a minute and after `wake`. */
  readonly look: () => Promise<MachineFacts>
  /** Is told of the Machine whenever it has changed. */
  readonly onMachine?: (machine: Readonly<Machine>) => void
  readonly log: Logger
}

export interface Registration extends Runnable {
  /** Something about the machine changed. */
  readonly wake: () => void
}

const LOOK_EVERY_MS = 60_000
const RETRY_MS = 1_000
/** A manager that restarts is gone and back within this: one write, not two. */
const COALESCE_MS = 50

export function registration(options: RegistrationOptions): Registration {
  const waker = createWaker()
  return { name: 'registration', wake: waker.wake, start: (signal) => run(options, waker, signal) }
}

async function run(options: RegistrationOptions, waker: Waker, signal: AbortSignal): Promise<void> {
  const { client, machineName, onMachine, log } = options
  const informer = createInformer({
    ...{ client, log },
    kind: Machine,
    fieldSelector: fieldEquals('metadata.name', machineName),
    onChange: () => {
      const machine = informer.get(machineName)
      if (machine) onMachine?.(machine)
      waker.wake()
    },
  })
  const watching = informer.start(signal)
  // The first word does not wait for the watch: placement can begin as soon as the machine is there.
  let known: Readonly<Machine> | undefined
  let said: string | undefined
  const tell = (error: unknown): void => {
    const why = String(error)
    log[why === said ? 'debug' : 'warn']({ err: error }, 'machine not registered')
    said = why
  }
  while (!signal.aborted) {
    const afterMs = await attempt(
      async () => {
        known = await register(options, newest(informer.get(machineName), known), signal)
      },
      tell,
      signal,
    )
    await waker.wait(afterMs, signal)
    await sleep(systemClock, COALESCE_MS, signal)
    if (informer.get(machineName) === undefined) known = undefined
  }
  await watching
}

async function attempt(
  work: () => Promise<void>,
  tell: (error: unknown) => void,
  signal: AbortSignal,
): Promise<number> {
  try {
    await work()
    return LOOK_EVERY_MS
  } catch (error) {
    if (!signal.aborted) tell(error)
    return RETRY_MS
  }
}

async function register(
  { client, machineName, look, log }: RegistrationOptions,
  known: Readonly<Machine> | undefined,
  signal: AbortSignal,
): Promise<Readonly<Machine>> {
  const [machine, facts] = await Promise.all([known ?? readOrCreate(client, machineName, signal), look()])
  const status = statusChange(machine, facts, new Date())
  if (status === undefined) return machine
  log.info({ machine: machineName, fields: Object.keys(status) }, 'machine status changed')
  return await client.patch(Machine, machineName, { type: 'merge', subresource: 'status', body: { status }, signal })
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
