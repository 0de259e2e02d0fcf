/**
 * Runs the readiness probes of units on their machine and computes the Ready condition. Units without a probe cost
 * nothing.
 */
import type { Unit } from '../../crds/unit/unit.ts'
import { READY } from '../../crds/unit/unit-conditions.ts'
import { findCondition, type NewCondition } from '../../lib/controller/conditions.ts'
import { isActive, type ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import { uidOf } from '../bound-objects.ts'
import { type HandlerTarget, runHandler } from '../pods/probes/handler.ts'
import { unlessPaused } from '../pods/probes/pauses.ts'
import { type Probe, startProbe } from '../pods/probes/probe.ts'
import { runCommand } from '../server/command.ts'
import type { AgentState } from './agent-state.ts'
import type { BoundUnits } from './bound-units.ts'
import type { UnitDriver } from './driver.ts'
import type { DesiredUnit } from './plan.ts'
import type { UnitEvent } from './status.ts'

export interface Readiness {
  /** Probes the running units that have a probe, and stops all other probes. */
  sync(desired: readonly DesiredUnit[]): void
  /** Undefined if the unit has no probe. */
  conditionOf(unit: Readonly<Unit>): NewCondition | undefined
}

interface ReadinessOptions {
  readonly driver: Pick<UnitDriver, 'kind'>
  readonly machineName: string
  readonly units: Pick<BoundUnits, 'get'>
  readonly state: Pick<AgentState, 'observed' | 'departingSinceMs' | 'startedAfter'>
  readonly onEvent: (unit: Readonly<Unit>, event: UnitEvent, message: string) => void
  /** Called when a probe has a new result. */
  readonly onChange: (uid: string) => void
  readonly signal: AbortSignal
}

interface ActiveProbe {
  /** Probing restarts when the process or the probe settings change. */
  readonly key: string
  readonly startedAtUs: number
  readonly wasReady: boolean
  readonly probe: Probe
  failure: string
}

type Settings = NonNullable<Unit['spec']['readinessProbe']>

/** The default for `host`. */
const LOOPBACK = '127.0.0.1'
const UNHEALTHY: UnitEvent = { type: 'Warning', reason: 'Unhealthy' }

export function createReadiness(options: ReadinessOptions): Readiness {
  const { machineName, units, state, signal } = options
  const active = new Map<string, ActiveProbe>()
  const retainOnly = (uids: ReadonlySet<string>): void => {
    for (const [uid, { probe }] of active) {
      if (uids.has(uid)) continue
      probe.stop()
      active.delete(uid)
    }
  }
  signal.addEventListener('abort', () => retainOnly(new Set()), { once: true })
  return {
    sync: (desired) => {
      const running = new Set<string>()
      for (const { uid, holder, unitName } of desired) {
        const unit = holder === machineName ? units.get(uid) : undefined
        const settings = unit?.spec.readinessProbe
        const observed = settings && state.observed.get(unitName)
        if (!observed || !isActive(observed) || state.departingSinceMs.has(uid) || signal.aborted) continue
        running.add(uid)
        const key = JSON.stringify([observed.mainPID, observed.activeEnterTimestampUs, settings, unit.spec.ports])
        if (active.get(uid)?.key === key) continue
        const previous = active.get(uid)
        previous?.probe.stop()
        // The PID does not identify a run: it is 0 without a main process, and may repeat after a reboot.
        const isRestarted = previous
          ? previous.startedAtUs !== observed.activeEnterTimestampUs
          : state.startedAfter.has(uid)
        active.set(uid, startUnitProbe(unit, observed, { settings, key, isRestarted }, options))
      }
      retainOnly(running)
    },
    conditionOf: (unit) => (unit.spec.readinessProbe ? condition(active.get(uidOf(unit))) : undefined),
  }
}

function startUnitProbe(
  unit: Readonly<Unit>,
  { mainPID, activeEnterTimestampUs: startedAtUs }: ObservedUnit,
  { settings, key, isRestarted }: { readonly settings: Settings; readonly key: string; readonly isRestarted: boolean },
  options: ReadinessOptions,
): ActiveProbe {
  const { onEvent, onChange, signal } = options
  // A restarted agent keeps the reported readiness and spreads the first probes over one period.
  const isKnown = !isRestarted && unit.status?.systemd?.mainPID === mainPID
  const wasReady = isKnown && findCondition(unit.status?.conditions, READY)?.status === 'True'
  const { initialDelaySeconds = 0, periodSeconds = 10, timeoutSeconds = 1 } = settings
  const place = probeTarget(unit)
  const probe = startProbe({
    ...settings,
    firstDelayMs: (wasReady ? Math.random() * periodSeconds : initialDelaySeconds) * 1_000,
    isFinalResult: () => false,
    runProbe: () =>
      unlessPaused(place.id, () =>
        runHandler(settings, place, { run: runOnMachine(options) }, timeoutSeconds * 1_000, signal),
      ),
    onFailure: (message) => {
      now.failure = message
      onEvent(unit, UNHEALTHY, `Readiness probe failed: ${message}`)
    },
    onResult: () => onChange(uidOf(unit)),
  })
  const now: ActiveProbe = { key, startedAtUs, wasReady, probe, failure: '' }
  return now
}

function probeTarget({ metadata: { name }, spec }: Readonly<Unit>): HandlerTarget {
  const ports = (spec.ports ?? []).map(({ port, ...others }) => ({ ...others, containerPort: port }))
  return { id: name, container: { name, ports }, address: LOOPBACK }
}

function condition(active: ActiveProbe | undefined): NewCondition {
  const no = (reason: string, message: string) => ({ type: READY, status: 'False', reason, message }) as const
  if (active === undefined) return no('NotRunning', 'the unit is not running')
  const { probe, wasReady, failure } = active
  if (probe.result ?? wasReady)
    return { type: READY, status: 'True', reason: 'ProbeSucceeded', message: 'the readiness probe succeeded' }
  return probe.result === false ? no('ProbeFailed', failure) : no('NotAnswered', failure || 'not probed yet')
}

const MAX_OUTPUT_BYTES = 10_240

function runOnMachine({ driver: { kind } }: ReadinessOptions) {
  return (_: string, command: readonly string[], _timeoutMs: number, signal: AbortSignal) =>
    new Promise<{ exitCode: number; output: string }>((resolve, reject) => {
      const { child, kill } = runCommand({ kind, command, stdin: false })
      let output = ''
      const take = (chunk: Buffer): void => {
        output = (output + chunk.toString()).slice(0, MAX_OUTPUT_BYTES)
      }
      for (const stream of [child.stdout, child.stderr]) stream?.on('data', take)
      signal.addEventListener('abort', kill, { once: true })
      child.once('error', reject).once('close', (code) => {
        signal.removeEventListener('abort', kill)
        resolve({ exitCode: code ?? 1, output })
      })
    })
}
