/** Runs one probe periodically and applies its success and failure thresholds. */

export interface Outcome {
  readonly isSuccess: boolean
  readonly message: string
}

export interface ProbeSettings {
  readonly initialDelaySeconds?: number | undefined
  readonly periodSeconds?: number | undefined
  readonly successThreshold?: number | undefined
  readonly failureThreshold?: number | undefined
}

interface ProbeOptions extends ProbeSettings {
  /** An undefined outcome is inconclusive and is not counted. */
  readonly runProbe: () => Promise<Outcome | undefined>
  readonly onFailure: (message: string) => void
  readonly onResult: (isSuccess: boolean) => void
  /** Whether probing stops after this result. */
  readonly isFinalResult: (isSuccess: boolean) => boolean
  readonly firstDelayMs: number
  /** For a container that is starting: until its first success, it is probed more often and may fail unreported. */
  readonly startup?: { readonly startedAtMs: number; readonly durationMs: number } | undefined
}

export interface Probe {
  /** Undefined until a threshold is reached. */
  readonly result: boolean | undefined
  stop(): void
}

/** A starting container is probed again after this share of its age, so probes neither delay it nor slow it down much. */
const STARTUP_DELAY_SHARE = 0.1
const MIN_STARTUP_DELAY_MS = 500

export function startProbe(options: ProbeOptions): Probe {
  const { runProbe, onFailure, onResult, isFinalResult, firstDelayMs } = options
  const { periodSeconds = 10, successThreshold = 1, failureThreshold = 3 } = options
  let result: boolean | undefined
  let last: boolean | undefined
  let consecutive = 0
  let isStopped = false
  let { startup } = options
  const take = ({ isSuccess, message }: Outcome): void => {
    consecutive = isSuccess === last ? consecutive + 1 : 1
    last = isSuccess
    const isExcused = startup !== undefined && Date.now() - startup.startedAtMs < startup.durationMs
    if (!isSuccess && !isExcused) onFailure(message)
    if (consecutive < (isSuccess ? successThreshold : failureThreshold) || result === isSuccess) return
    result = isSuccess
    if (isSuccess) startup = undefined
    isStopped = isFinalResult(isSuccess)
    onResult(isSuccess)
  }
  const nextDelayMs = (begunMs: number): number => {
    const regularMs = Math.max(0, periodSeconds * 1_000 - (performance.now() - begunMs))
    if (startup === undefined) return regularMs
    const ageMs = Date.now() - startup.startedAtMs
    return Math.min(regularMs, Math.max(MIN_STARTUP_DELAY_MS, ageMs * STARTUP_DELAY_SHARE))
  }
  const probeOnce = async (): Promise<void> => {
    const begunMs = performance.now()
    const outcome = await runProbe()
    if (isStopped) return
    if (outcome) take(outcome)
    if (!isStopped) timer = setTimeout(probeOnce, nextDelayMs(begunMs))
  }
  let timer = setTimeout(probeOnce, firstDelayMs)
  return {
    get result() {
      return result
    },
    stop: () => {
      isStopped = true
      clearTimeout(timer)
    },
  }
}
