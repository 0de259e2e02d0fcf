/** `npm run test:release` sets it for a stress test whose subject has not changed since its full count passed. */
export const SHORT_STRESS_VARIABLE = 'FLOTILLA_TEST_SHORT_STRESS'

/** The number of rounds of a stress test: the full count, or a fifth of it. */
export function stressCount(fullCount: number): number {
  return process.env[SHORT_STRESS_VARIABLE] === '1' ? Math.ceil(fullCount / 5) : fullCount
}
