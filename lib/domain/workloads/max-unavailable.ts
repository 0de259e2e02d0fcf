/** A percentage is rounded down, but to no less than 1 unless it is 0%. */
export function maxUnavailableOf(requested: number | string | undefined, desired: number): number {
  if (typeof requested !== 'string') return requested ?? 1
  const percent = Number.parseInt(requested, 10)
  return percent === 0 ? 0 : Math.max(1, Math.floor((desired * percent) / 100))
}
