/**
 * Updates this machine to the release in its Machine, reboots when it holds a reboot lock, and checks the health of the
 * next boot. Writes `status.update` and `status.updateSlots` through the registration.
 */
import { access, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { AWAITED_PODS } from '../../crds/keys/machines.ts'
import type { Condition } from '../../crds/kind/metadata.ts'
import { Pod } from '../../crds/kubernetes/index.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { Result } from '../../lib/controller/controller.ts'
import { AGAIN, createLoop, type Loop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { wantsReboot } from '../../lib/domain/update/reboot-locks.ts'
import { isSameRelease } from '../../lib/domain/update/release.ts'
import { aborted, monotonicUs } from '../../lib/time/clock.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { ObservedPod } from '../pods/observed-pod.ts'
import { isAgentService } from '../shutdown-units.ts'
import type { UnitDriver } from '../units/driver.ts'
import { createWarnOnce } from '../warn-once.ts'
import { serveDepartures } from './departure.ts'
import { openDownloads } from './download.ts'
import { openScopedDownloads } from './download-process.ts'
import type { UpdateEngine } from './engine.ts'
import { type Health, machineHealth } from './health.ts'
import { openJournal } from './journal.ts'
import { packagesEngine, watchRebootRequired } from './packages.ts'
import { openRaucEngine } from './rauc/index.ts'
import { afterLeavingServices, createLogindRebooter } from './reboot.ts'
import { blockingRules, evaluatePolicy, type UpdateRules } from './rules.ts'
import {
  createStateReporter,
  type EngineInfo,
  stalledState,
  type UpdateState,
  unsupportedState,
  updateState,
} from './status.ts'
import type { UpdateDependencies } from './steps.ts'
import { failedUnits, systemBus } from './system-bus.ts'
import { HEARTBEAT_FILE } from './trial-files.ts'
import { createUpdater, type UpdateReport, type UpdateRequest, type Updater } from './updater.ts'
import { findWorkloads } from './workloads.ts'

export interface UpdatesOptions {
  readonly client: Pick<ApiClient, 'get' | 'list'>
  readonly driver: Pick<UnitDriver, 'kind' | 'observe'>
  readonly dataDir: string
  readonly bootID: string
  readonly dockerSocket?: string | undefined
  /** The pods as of the last Docker query. */
  readonly pods: () => readonly ObservedPod[]
  /** The Machine conditions that this agent would report now. */
  readonly conditions: () => Promise<readonly Condition[]>
  readonly onState: (state: UpdateState) => void
  readonly log: Logger
  /** Overrides the default dependencies. */
  readonly overrides?: Partial<UpdateDependencies>
}

export interface MachineUpdates extends Runnable {
  /** Called whenever the Machine changes. */
  readonly onMachineChange: (machine: Readonly<Machine>) => void
}

/** Bounds the wait for an unreachable server, because a trial boot may need to be evaluated. */
const SERVER_WAIT_MS = 5_000
const RETRY_MS = 5_000
const RESYNC_MS = 86_400_000
const PROGRESS_INTERVAL_MS = 5_000
/** Consecutive failures before the status reports them. */
const FAILURES_BEFORE_REPORT = 6
const RELEASE_CHANGED = new Error('the desired release changed')

export function machineUpdates(options: UpdatesOptions): MachineUpdates {
  const observer = createMachineObserver(options.bootID)
  return {
    name: 'updates',
    onMachineChange: observer.onMachineChange,
    start: async (signal) => {
      const { onState, announce, retract } = createStateReporter(options.onState)
      const departure = { ...options, machine: observer.machine, announce, retract }
      const departures = isAgentService() && serveDepartures(departure, signal)
      await Promise.all([run({ ...options, onState }, observer, signal), departures])
    },
  }
}

interface MachineObserver {
  readonly loop: Loop
  readonly onMachineChange: (machine: Readonly<Machine>) => void
  readonly request: () => UpdateRequest
  /** Undefined until an API server has answered. */
  readonly machine: () => Readonly<Machine> | undefined
  /** Aborts `work` if the desired release changes. */
  whileDesired<T>(signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T>
}

function createMachineObserver(bootID: string): MachineObserver {
  const loop = createLoop()
  let lastSeen: Readonly<Machine> | undefined
  let inProgress: AbortController | undefined
  const toUpdateRequest = (machine: Readonly<Machine> | undefined): UpdateRequest => ({
    desired: machine?.spec?.desiredUpdate,
    isRebootRequested: machine !== undefined && wantsReboot({ ...machine, status: { ...machine.status, bootID } }),
    generation: machine?.metadata.generation,
  })
  return {
    loop,
    request: () => toUpdateRequest(lastSeen),
    machine: () => lastSeen,
    onMachineChange: (machine) => {
      const before = toUpdateRequest(lastSeen)
      const now = toUpdateRequest(machine)
      const isFirst = lastSeen === undefined
      lastSeen = machine
      if (!isSameRelease(before.desired ?? {}, now.desired ?? {}) || before.desired?.url !== now.desired?.url)
        inProgress?.abort(RELEASE_CHANGED)
      if (isFirst || !isDeepStrictEqual(before, now)) loop.wake()
    },
    whileDesired: async (signal, work) => {
      const own = new AbortController()
      inProgress = own
      const stop = (): void => own.abort(signal.reason)
      signal.addEventListener('abort', stop, { once: true })
      if (signal.aborted) stop()
      try {
        return await work(own.signal)
      } finally {
        inProgress = undefined
        signal.removeEventListener('abort', stop)
      }
    },
  }
}

async function run(options: UpdatesOptions, observer: MachineObserver, signal: AbortSignal): Promise<void> {
  const { driver, overrides, onState, log } = options
  const found: FoundEngine = overrides?.engine
    ? { engine: overrides.engine, unsupportedReason: undefined }
    : await findEngine(driver)
  if (found.engine === undefined) {
    onState(unsupportedState(found.unsupportedReason ?? ''))
    return aborted(signal)
  }
  const about = { engine: found.engine.name, bootID: options.bootID, unsupportedReason: found.unsupportedReason }
  const reporter = createStatusReporter(about, onState)
  const updater = await open(options, found.engine, observer, reporter)
  const following =
    found.engine.name === 'packages' ? watchRebootRequired(observer.loop.wake, { log, signal }) : undefined
  await runUpdateLoop(
    options,
    observer,
    { updater, reporter, hasSlots: found.engine.name === 'rauc' && !overrides?.engine },
    signal,
  )
  await following
}

function open(
  options: UpdatesOptions,
  engine: UpdateEngine,
  observer: MachineObserver,
  { report: onChange }: StatusReporter,
): Promise<Updater> {
  const { dataDir, bootID, overrides, log } = options
  const callBus = systemBus()
  const directory = join(dataDir, 'agent', 'update')
  const downloader = [process.execPath, ...process.execArgv, process.argv[1] ?? '', 'update', '__download']
  return createUpdater({
    downloads: overrides?.engine ? openDownloads(directory) : openScopedDownloads(directory, downloader),
    health: createHealth(options, observer),
    rebooter: afterLeavingServices(createLogindRebooter({ callBus, log })),
    ...overrides,
    engine,
    journal: openJournal(dataDir),
    bootID,
    now: () => new Date(),
    bootMs: () => monotonicUs() / 1_000,
    onReport: onChange,
    log,
  })
}

function createHealth(options: UpdatesOptions, { machine }: MachineObserver): Health {
  const { client, driver, conditions } = options
  const callBus = systemBus()
  const machineName = (): string => {
    const name = machine()?.metadata.name
    if (name === undefined) throw new Error('none has answered since the agent started')
    return name
  }
  const listPods = async (signal: AbortSignal) =>
    (await client.list(Pod, { fieldSelector: `spec.nodeName=${machineName()}`, signal })).items
  const listUnits = async (signal: AbortSignal) =>
    (await client.list(Unit, { fieldSelector: `spec.machineName=${machineName()}`, signal })).items
  return machineHealth({
    driver,
    workloads: (signal) =>
      findWorkloads({ ...options, reportedPods: () => listPods(signal), reportedUnits: () => listUnits(signal) }),
    failedUnits: () => failedUnits(callBus),
    conditions: async () => [...(await conditions()), ...(machine()?.status?.conditions ?? [])],
    pingServer: async (signal) => void (await client.get(Machine, machineName(), { signal })),
    awaitedPods: () => machine()?.metadata.annotations?.[AWAITED_PODS],
  })
}

interface StatusReporter {
  /** Progress-only updates are rate-limited. */
  readonly report: (updateReport: UpdateReport) => void
  /** Records a failed pass. Only repeated failures are reported, which hides a brief service restart. */
  readonly reportError: (error: unknown) => void
}

function createStatusReporter(about: EngineInfo, onState: (state: UpdateState) => void): StatusReporter {
  let last: UpdateState | undefined
  let reportedMs = 0
  let failures = 0
  const publish = (state: UpdateState): void => {
    last = state
    reportedMs = performance.now()
    onState(state)
  }
  return {
    report: (updateReport) => {
      failures = 0
      const isPercent = updateReport.percent !== undefined && updateReport.phase === last?.update.phase
      if (!isPercent || performance.now() - reportedMs >= PROGRESS_INTERVAL_MS)
        publish(updateState(updateReport, about))
    },
    reportError: (error) => {
      failures++
      if (failures >= FAILURES_BEFORE_REPORT) publish(stalledState(last, about, errorMessage(error)))
    },
  }
}

interface UpdateLoop {
  readonly updater: Updater
  readonly reporter: StatusReporter
  /** The host has real A/B slots, and therefore trial boot units. */
  readonly hasSlots: boolean
}

async function runUpdateLoop(
  { client, log }: UpdatesOptions,
  observer: MachineObserver,
  { updater, reporter, hasSlots }: UpdateLoop,
  signal: AbortSignal,
): Promise<void> {
  const warnOnce = createWarnOnce(log)
  const onError = (error: unknown): void => {
    warnOnce('update step failed', error)
    reporter.reportError(error)
  }
  const sync = async (): Promise<Result> => {
    const request = observer.request()
    try {
      const requeueAfterMs = await observer.whileDesired(signal, (roundSignal) =>
        updater.round(request, () => readRules(client, request, roundSignal), roundSignal),
      )
      // A failed write must not postpone the next step.
      if (hasSlots) await writeFile(HEARTBEAT_FILE, '\n').catch(onError)
      return { requeueAfterMs }
    } catch (error) {
      if (error === RELEASE_CHANGED) return AGAIN
      throw error
    }
  }
  const retry = { delayMs: RETRY_MS, onError }
  // `status.update` reports the failures.
  const health = { isLongRunning: true, isHandled: () => true }
  await observer.loop.run({ ...health, sync, initialDelayMs: SERVER_WAIT_MS, resyncMs: RESYNC_MS, retry }, signal)
}

/** Reads the policy on demand: a watch would send every machine each reboot lock change of all the others. */
async function readRules(
  client: Pick<ApiClient, 'get'>,
  { desired }: UpdateRequest,
  signal: AbortSignal,
): Promise<UpdateRules> {
  if (desired?.policy === undefined) return evaluatePolicy(undefined, new Date())
  try {
    return evaluatePolicy(await client.get(UpdatePolicy, desired.policy, { signal }), new Date())
  } catch (error) {
    if (isApiError(error, 404)) return blockingRules(`there is no UpdatePolicy ${desired.policy}`)
    return blockingRules(`the UpdatePolicy ${desired.policy} cannot be read: ${(error as Error).message}`)
  }
}

interface FoundEngine {
  /** Can only reboot if the machine cannot update itself; undefined if it cannot reboot either. */
  readonly engine: UpdateEngine | undefined
  /** Why the machine cannot update itself. */
  readonly unsupportedReason: string | undefined
}

const APT = '/usr/bin/apt-get'

/** Detects the machine's update engine. */
async function findEngine({ kind }: Pick<UnitDriver, 'kind'>): Promise<FoundEngine> {
  if (kind !== 'system')
    return {
      engine: undefined,
      unsupportedReason: 'this machine cannot update itself: its agent does not use the system instance of systemd',
    }
  const rauc = await openRaucEngine()
  if (rauc) return { engine: rauc, unsupportedReason: undefined }
  const hasApt = await access(APT).then(
    () => true,
    () => false, // another distribution
  )
  const unsupportedReason = hasApt ? undefined : 'this machine cannot update itself: it has neither RAUC nor apt'
  return { engine: packagesEngine(), unsupportedReason }
}
