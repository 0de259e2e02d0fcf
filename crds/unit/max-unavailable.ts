/** A percentage is rounded down, but to no less than 1 unless it is 0%. */
export function maxUnavailableOf(asked: number | string | undefined, desired: number): number {
  if (typeof asked !== 'string') return asked ?? 1
  const percent = Number.parseInt(asked, 10)
  return percent === 0 ? 0 : Math.max(1, Math.floor((desired * percent) / 100))
}
