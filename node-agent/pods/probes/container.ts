/**
 * Runs the probes of one container and combines their results. Until a probe has a result, the pod's status applies, so
 * an agent restart does not change readiness.
 */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Health } from '../plan.ts'
import type { Target } from './handler.ts'
import { type Outcome, type Probe, startProbe } from './probe.ts'

export const PROBES = { startup: 'startupProbe', liveness: 'livenessProbe', readiness: 'readinessProbe' } as const
type Kind = keyof typeof PROBES
export type Settings = NonNullable<Target['container'][(typeof PROBES)[Kind]]>

export interface ContainerProbesOptions {
  readonly pod: Readonly<Pod>
  readonly target: Target
  readonly startedAt: string | undefined
  /** Present if the readiness probe starts as a Docker health check does. */
  readonly startupMs?: number | undefined
  readonly runProbe: (settings: Settings) => Promise<Outcome | undefined>
  readonly onFailure: (message: string) => void
  readonly onChange: () => void
}

export interface ContainerProbes {
  readonly health: () => Health
  readonly stop: () => void
}

/** The startup probe goes first; the others begin when it has succeeded. */
export function startContainerProbes(options: ContainerProbesOptions): ContainerProbes {
  const { target, startupMs, onChange } = options
  const { container } = target
  const { started: wasStarted = false, ready: wasReady = false } = previousStatus(options) ?? {}
  const startedAtMs = Date.parse(options.startedAt ?? '') || Date.now()
  const startup = startupMs === undefined || wasReady ? undefined : { startedAtMs, durationMs: startupMs }
  const probesByKind = new Map<Kind, Probe>()
  const begin = (kind: Kind): void => {
    const settings = container[PROBES[kind]]
    if (settings === undefined) return
    const begun = startProbe({
      ...settings,
      firstDelayMs: firstDelayMs(settings, options.startedAt, wasReady),
      startup: kind === 'readiness' ? startup : undefined,
      isFinalResult: (isSuccess) => kind === 'startup' || (kind === 'liveness' && !isSuccess),
      runProbe: () => options.runProbe(settings),
      onFailure: (message) => options.onFailure(`${PROBE_LABELS[kind]} probe failed: ${message}`),
      onResult: (isSuccess) => {
        if (kind === 'startup' && isSuccess) beginOthers()
        onChange()
      },
    })
    probesByKind.set(kind, begun)
  }
  const beginOthers = (): void => {
    begin('liveness')
    begin('readiness')
  }
  if (container.startupProbe && !wasStarted) begin('startup')
  else beginOthers()
  return {
    health: () => combineResults(probesByKind, container, wasReady),
    stop: () => {
      for (const probe of probesByKind.values()) probe.stop()
    },
  }
}

const PROBE_LABELS = { startup: 'Startup', liveness: 'Liveness', readiness: 'Readiness' } as const

function previousStatus({ pod: { status }, target }: ContainerProbesOptions) {
  const all = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])]
  return all.find(({ containerID }) => containerID === `docker://${target.id}`)
}

/** Jitters the first probe of a ready container, so that a restarted agent does not probe all of them at once. */
function firstDelayMs(
  { initialDelaySeconds = 0, periodSeconds = 10 }: Settings,
  startedAt = '',
  wasReady: boolean,
): number {
  const dueInMs = Date.parse(startedAt) + initialDelaySeconds * 1_000 - Date.now()
  return dueInMs < 0 && wasReady ? Math.random() * periodSeconds * 1_000 : Math.max(0, dueInMs || 0)
}

function combineResults(
  probesByKind: ReadonlyMap<Kind, Probe>,
  container: Target['container'],
  wasReady: boolean,
): Health {
  const startup = probesByKind.get('startup')
  const readiness = probesByKind.get('readiness')
  const isStarted = startup === undefined || startup.result === true
  const failed = (['startup', 'liveness'] as const).find((kind) => probesByKind.get(kind)?.result === false)
  return {
    isStarted,
    isReady: isStarted && (readiness === undefined || (readiness.result ?? wasReady)),
    ...(failed && {
      failure: `Container ${container.name} failed ${failed} probe, will be restarted`,
      graceSeconds: container[PROBES[failed]]?.terminationGracePeriodSeconds,
    }),
  }
}
