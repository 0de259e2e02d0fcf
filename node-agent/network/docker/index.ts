/**
 * Puts Docker's default bridge into the machine's range, so that `docker run` containers join the pod network. Docker
 * reads the bridge's settings only when it starts. It is restarted only with `--docker-overlay`, and only while idle.
 */
import { existsSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import type Dockerode from 'dockerode'
import type { Logger } from 'pino'
import { overlap, parseEnclosingRange } from '../../../crds/subnet/ipv4-range.ts'
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import { createLoop } from '../../../lib/controller/loop.ts'
import type { DockerOverlayReason } from '../../../lib/domain/machines/docker-overlay.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { DOCKER_SOCKET, openEngine } from '../../pods/engine.ts'
import { bridgeSubnet, removeBridge } from '../../pods/network/links.ts'
import { createWarnOnce } from '../../warn-once.ts'
import type { LocalRange } from '../reconciler.ts'
import {
  type DockerService,
  daemonFile,
  mayHavePodNetwork,
  readActivity,
  readDefaultBridge,
  readService,
  restartDocker,
} from './daemon.ts'
import type { RestartGuard } from './restart-guard.ts'
import {
  DAEMON_FILE,
  missingSettings,
  OverlayConflict,
  type OverlaySettings,
  overlaySettings,
  type Settings,
} from './settings.ts'

/** The result of a round. Without a reason, Docker has joined, will join when it starts, or is not meant to. */
export interface OverlayState {
  readonly reason?: DockerOverlayReason
  readonly message?: string
}

export interface OverlayOptions {
  readonly dockerOverlay?: boolean | undefined
  readonly restartGuard: RestartGuard
  readonly dataDir: string
  readonly log: Logger
  /** `none` if the fleet has no pod network; undefined while that or the range is unknown. */
  readonly target: () => LocalRange | 'none' | undefined
  /** Undefined while a restart may be imminent. */
  readonly onState: (state: OverlayState | undefined) => void
}

const RESYNC_MS = 60_000
const PENDING_MS = 10_000
const BUSY_MS = 500
/** How long pods and the readiness signal wait for brief work of Docker to finish. */
const PATIENCE_MS = 30_000
/** Ends a restart loop if Docker ignores the settings. */
const MAX_RESTARTS = 3

/** A state that is expected to pass within seconds. */
type Outcome = OverlayState & { readonly isBrief?: true }

export function createDockerOverlay(options: OverlayOptions) {
  const loop = createLoop()
  const waiters: (() => void)[] = []
  /** `state` is undefined until a round for the target has settled. */
  let current: (Attempt & { readonly sinceMs: number; state?: OverlayState }) | undefined
  const isSettled = () => !options.target() || (current?.target === options.target() && current?.state !== undefined)
  const round = createRound(options)
  const syncTarget = async (target: Attempt['target']): Promise<Result> => {
    if (current?.target !== target) {
      current = { target, restarts: 0, sinceMs: systemClock.monotonicMs() }
      options.onState(undefined)
    }
    const attempt = current
    const { isBrief, ...state } = await options.restartGuard.reconfigure(() => round(attempt))
    if (isBrief && systemClock.monotonicMs() - current.sinceMs < scaledTimeout(PATIENCE_MS))
      return { requeueAfterMs: BUSY_MS }
    if (options.target() === target && !isDeepStrictEqual(state, current.state)) {
      current.state = state
      options.onState(state)
    }
    return state.reason ? { requeueAfterMs: PENDING_MS } : DONE
  }
  const releaseWaiters = (): void => {
    for (const resolve of waiters.splice(0)) resolve()
  }
  const sync = async (): Promise<Result> => {
    const target = options.target()
    const result = target === undefined ? DONE : await syncTarget(target)
    if (isSettled()) releaseWaiters()
    return result
  }
  const start = async (signal: AbortSignal): Promise<void> => {
    await loop.run({ name: 'Docker overlay', isLongRunning: true, sync, resyncMs: RESYNC_MS }, signal)
    releaseWaiters()
  }
  return {
    start,
    /** Call when the target may have changed. */
    wake: loop.wake,
    isSettled,
    /** Resolves once no restart of Docker is imminent for the current range. */
    settled: async (): Promise<void> => {
      if (!isSettled()) await new Promise<void>((resolve) => waiters.push(resolve))
    },
  }
}

interface Tools {
  readonly file: ReturnType<typeof daemonFile>
  readonly docker: () => Promise<Dockerode>
  readonly log: Logger
  readonly restartGuard: RestartGuard
  readonly attempt: Attempt
}

/** The rounds for one target. */
interface Attempt {
  readonly target: LocalRange | 'none'
  restarts: number
  /** Set if Docker did not start with the settings, which are then not tried again. */
  failure?: string
  /** Set while Docker may still run with settings that have been removed. */
  isRestartDue?: boolean
}

/** The returned function never rejects. */
function createRound({ dockerOverlay, restartGuard, dataDir, log }: OverlayOptions) {
  const warnOnce = createWarnOnce(log)
  const shared = { file: daemonFile(dataDir), docker: async () => (await openEngine()).docker, restartGuard, log }
  return async (attempt: Attempt): Promise<Outcome> => {
    const { target } = attempt
    const tools = { ...shared, attempt }
    try {
      if (dockerOverlay && target !== 'none') return await joinOverlay(overlaySettings(target), tools)
      if ((await shared.file.restore()) && dockerOverlay) attempt.isRestartDue = true
      return attempt.isRestartDue ? await restartIfIdle(tools) : {}
    } catch (error) {
      warnOnce("cannot configure Docker's default bridge", error)
      return failure(target, error as Error)
    }
  }
}

function failure(target: Attempt['target'], error: Error): Outcome {
  if (target !== 'none' && target.docker === target.range)
    return { reason: 'NoRangeForPods', message: `Docker's default bridge has the whole range: ${error.message}` }
  const message = `"docker run" containers are not in the pod network: ${error.message}`
  return { reason: 'DockerNotInNetwork', message, ...(!(error instanceof OverlayConflict) && { isBrief: true }) }
}

function pending(cause: string): OverlayState {
  return { reason: 'DockerRestartPending', message: `"docker run" containers are not in the pod network yet: ${cause}` }
}

async function joinOverlay(wanted: OverlaySettings, tools: Tools): Promise<Outcome> {
  const { file, attempt } = tools
  if (attempt.failure) throw new OverlayConflict(attempt.failure)
  let service = await readService()
  if (service === undefined) {
    if (existsSync(DOCKER_SOCKET)) throw new OverlayConflict('Docker does not run as docker.service')
    return {}
  }
  const { all, theirs } = await file.read()
  let own: Settings
  try {
    own = missingSettings(wanted, theirs, service.commandLine)
  } catch (error) {
    await file.restore() // settings that conflict would keep Docker from starting
    throw error
  }
  if (!isDeepStrictEqual(all, { ...theirs, ...own })) {
    // Docker does not start if its default bridge overlaps another of its networks.
    const mustAsk = service.state === 'active' || (await mayHavePodNetwork(service, all))
    if (!(await releaseRange(wanted.bip, mustAsk ? await tools.docker() : undefined)))
      return pending("pods use the machine's whole range; drain or reboot the machine")
    await file.add(own)
    tools.log.info({ settings: own }, `added the pod network to ${DAEMON_FILE}`)
    service = (await readService()) ?? service // it may have started with the old file meanwhile
  }
  if (service.state === 'inactive' || service.state === 'failed') return {}
  if (service.state !== 'active') return { ...pending(`docker.service is ${service.state}`), isBrief: true }
  return applySettings(wanted, service, tools)
}

async function applySettings(wanted: OverlaySettings, service: DockerService, tools: Tools): Promise<Outcome> {
  const docker = await tools.docker()
  const isApplied = async () => {
    const { range, mtu, isMasqueraded } = await readDefaultBridge(docker)
    const isSameRange = isDeepStrictEqual(parseEnclosingRange(range), parseEnclosingRange(wanted.bip))
    return isSameRange && mtu <= wanted.mtu && !isMasqueraded
  }
  if (await isApplied()) return {}
  const activity = await readActivity(docker, service)
  if (activity === 'containers')
    return pending('Docker restarts once it runs no containers; stop them, or reboot the machine')
  if (activity === 'work' || tools.restartGuard.isInUse())
    return { ...pending('Docker is busy, and restarts once it is idle'), isBrief: true }
  if (++tools.attempt.restarts > MAX_RESTARTS)
    throw new OverlayConflict(`Docker ignores the settings in ${DAEMON_FILE}; see "journalctl -u docker"`)
  tools.log.info('restarting the idle Docker daemon to move its default bridge into the pod network')
  await restartDocker().catch(async (cause: unknown) => {
    const failure =
      'Docker did not start with the new settings, so they were removed; see "journalctl -u docker", then restart flotilla-agent'
    tools.attempt.failure = failure
    await tools.file.restore()
    await restartDocker()
    throw new OverlayConflict(failure, { cause })
  })
  return (await isApplied()) ? {} : { ...pending('Docker has not applied the settings'), isBrief: true }
}

/** If Docker is busy, the restart remains due for a later round. */
async function restartIfIdle({ docker, restartGuard, attempt }: Tools): Promise<Outcome> {
  const service = await readService()
  const isActive = service?.state === 'active'
  const activity = isActive ? await readActivity(await docker(), service) : undefined
  if (activity === 'containers') return {}
  if (activity === 'work' || restartGuard.isInUse()) return { isBrief: true }
  attempt.isRestartDue = false
  if (isActive) await restartDocker()
  return {}
}

/** Removes the pod bridge unless it is known to be elsewhere. Resolves with false if pods still use it. */
async function releaseRange(bip: string, docker: Dockerode | undefined): Promise<boolean> {
  const pods = await bridgeSubnet()
  const wanted = parseEnclosingRange(bip)
  return (pods && wanted && !overlap(pods, wanted)) || removeBridge(docker)
}
