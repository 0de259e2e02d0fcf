/** Parses the durations that Compose prints, such as `1m30s` and `1.5s`. Pure. */

const UNIT_MS: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
}

/** Undefined if there is no text. Compose has already validated it. */
export function parseDurationMs(text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const parts = [...text.matchAll(/([\d.]+)([a-zµ]*)/g)]
  return parts.reduce((total, [, amount, unit = '']) => total + Number(amount) * (UNIT_MS[unit] ?? 0), 0)
}

/** Rounds up, because pods count in whole seconds. */
export function parseDurationSeconds(text: string | undefined): number | undefined {
  const durationMs = parseDurationMs(text)
  return durationMs === undefined ? undefined : Math.ceil(durationMs / 1_000)
}
