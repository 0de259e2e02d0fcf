/** Container start failures: how the status reports them, and their backoff. */
import { errorMessage } from '../../lib/util/errors.ts'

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

export interface StartFailure {
  readonly reason: string
  readonly message: string
  readonly image: string
  readonly sinceMs: number
  readonly retryAtMs: number
  readonly hasChanged?: (() => boolean) | undefined
}

const INITIAL_BACKOFF_MS = 10_000
export const MAX_BACKOFF_MS = 300_000
/** How long the status shows ErrImagePull before ImagePullBackOff. */
const PULL_ERROR_VISIBLE_MS = 2_000

export function toStartFailure(
  error: unknown,
  image: string,
  before: StartFailure | undefined,
  nowMs: number,
): StartFailure {
  const message = errorMessage(error)
  const reason = error instanceof ContainerError ? error.reason : 'CreateContainerError'
  // A backoff that was ended early starts over.
  const isRepeated = before?.reason === reason && before.retryAtMs > before.sinceMs
  const backoffMs = isRepeated ? nextBackoffMs(before.retryAtMs - before.sinceMs) : INITIAL_BACKOFF_MS
  const hasChanged = error instanceof ContainerError ? error.hasChanged : undefined
  return { reason, message, image, sinceMs: nowMs, retryAtMs: nowMs + backoffMs, hasChanged }
}

/** Ends the backoff of failures whose cause has changed. */
export function expireResolvedBackoffs(failures: Map<string, StartFailure>): void {
  for (const [name, failure] of failures) if (failure.hasChanged?.()) failures.set(name, { ...failure, retryAtMs: 0 })
}

/** The kubelet's backoff: 10 s, doubling up to five minutes. */
export function nextBackoffMs(backoffMs: number | undefined): number {
  return backoffMs === undefined ? INITIAL_BACKOFF_MS : Math.min(2 * backoffMs, MAX_BACKOFF_MS)
}

export function waitingState(
  { reason, message, image, sinceMs }: StartFailure,
  nowMs: number,
): { reason: string; message: string } {
  if (reason !== 'ErrImagePull' || nowMs - sinceMs < PULL_ERROR_VISIBLE_MS) return { reason, message }
  return { reason: 'ImagePullBackOff', message: `Back-off pulling image "${image}": ErrImagePull: ${message}` }
}

/** When the reported reason changes or the retry is due. */
export function nextRequeueAt({ reason, sinceMs, retryAtMs }: StartFailure, nowMs: number): number {
  return reason === 'ErrImagePull' && nowMs - sinceMs < PULL_ERROR_VISIBLE_MS
    ? sinceMs + PULL_ERROR_VISIBLE_MS
    : retryAtMs
}

const EVENTS: Readonly<Record<string, string>> = {
  PostStartHookError: 'FailedPostStartHook',
  FailedMount: 'FailedMount',
  InvalidImageName: 'InspectFailed',
}

/** The reason of the failure's Event. `name` is the container's, or '' for the sandbox. */
export function eventOf({ reason }: StartFailure, name: string): string {
  if (name === '') return 'FailedCreatePodSandBox'
  return EVENTS[reason] ?? 'Failed'
}
