/** How long something may take, as people write it: `90s`, `1h30m`. */

const UNITS_MS: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** `90`, `60s`, `1m30s`, `2h` to milliseconds; a bare number is seconds. Throws a sentence that shows the form. */
export function parseDurationMs(text: string): number {
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text) * 1_000
  const parts = [...text.matchAll(/(\d+(?:\.\d+)?)(ms|[smhd])/gy)]
  if (parts.length === 0 || parts.map(([part]) => part).join('') !== text)
    throw new Error(`"${text}" is no duration: give for example 90s, 5m or 1h30m`)
  return parts.reduce((sum, [, count, unit]) => sum + Number(count) * (UNITS_MS[unit ?? ''] ?? 0), 0)
}

/** The same, for text that may be absent; `usual` also where it cannot be read, which whoever checks it says. */
export function durationOr<T>(text: string | undefined, usual: T): number | T {
  try {
    return text === undefined ? usual : parseDurationMs(text)
  } catch {
    return usual
  }
}
