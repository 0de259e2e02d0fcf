/** Container start failures: how the status reports them, and their backoff. */

/** A failure to start a container. `reason` appears in its status. */
export class ContainerError extends Error {
  readonly reason: string
  /** Whether the cause has changed, which triggers an immediate retry. */
  readonly hasChanged: (() => boolean) | undefined
  constructor(reason: string, message: string, hasChanged?: () => boolean) {
    super(message)
    this.reason = reason
    this.hasChanged = hasChanged
  }
}

export interface Trouble {
  readonly reason: string
  readonly message: string
  readonly image: string
  readonly sinceMs: number
  readonly retryAtMs: number
  readonly hasChanged?: (() => boolean) | undefined
}

const FIRST_PAUSE_MS = 10_000
export const LONGEST_PAUSE_MS = 300_000
/** How long the status shows ErrImagePull before ImagePullBackOff. */
const FRESH_MS = 2_000

export function troubleOf(error: unknown, image: string, before: Trouble | undefined, nowMs: number): Trouble {
  const message = error instanceof Error ? error.message : String(error)
  const reason = error instanceof ContainerError ? error.reason : 'CreateContainerError'
  const pauseMs = before?.reason === reason ? longer(before.retryAtMs - before.sinceMs) : FIRST_PAUSE_MS
  const hasChanged = error instanceof ContainerError ? error.hasChanged : undefined
  return { reason, message, image, sinceMs: nowMs, retryAtMs: nowMs + pauseMs, hasChanged }
}

/** Ends the backoff of failures whose cause has changed. */
export function noteChanges(troubles: Map<string, Trouble>): void {
  for (const [name, trouble] of troubles) if (trouble.hasChanged?.()) troubles.set(name, { ...trouble, retryAtMs: 0 })
}

/** The kubelet's backoff: 10 s, doubling up to five minutes. */
export function longer(pauseMs: number | undefined): number {
  return pauseMs === undefined ? FIRST_PAUSE_MS : Math.min(2 * pauseMs, LONGEST_PAUSE_MS)
}

export function shownAt(
  { reason, message, image, sinceMs }: Trouble,
  nowMs: number,
): { reason: string; message: string } {
  if (reason !== 'ErrImagePull' || nowMs - sinceMs < FRESH_MS) return { reason, message }
  return { reason: 'ImagePullBackOff', message: `Back-off pulling image "${image}": ErrImagePull: ${message}` }
}

/** When the reported reason changes or the retry is due. */
export function nextLookAt({ reason, sinceMs, retryAtMs }: Trouble, nowMs: number): number {
  return reason === 'ErrImagePull' && nowMs - sinceMs < FRESH_MS ? sinceMs + FRESH_MS : retryAtMs
}
