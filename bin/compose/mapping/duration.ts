/** Reads the optional durations of a Compose project, such as `1m30s` and `1.5s`. Pure. */
import { durationOr } from '../../../crds/kind/duration.ts'

/** Compose has validated the text, so only one with a unit below milliseconds can fail. It counts as 1 ms. */
export function parseDurationMs(text: string | undefined): number | undefined {
  return text === undefined ? undefined : durationOr(text, 1)
}

/** Rounds up, because pods count in whole seconds. */
export function parseDurationSeconds(text: string | undefined): number | undefined {
  const durationMs = parseDurationMs(text)
  return durationMs === undefined ? undefined : Math.ceil(durationMs / 1_000)
}
