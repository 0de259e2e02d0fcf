/** How many generated inputs a unit test tries: all of them with `CI=true`, and a tenth elsewhere. */

/** One in this many inputs is tried. */
export const INPUT_STRIDE = process.env.CI === 'true' ? 1 : 10

/** Scales the number of inputs that CI tries. The result is at least 1. */
export function inputCount(fullCount: number): number {
  return Math.ceil(fullCount / INPUT_STRIDE)
}

/** Picks `inputCount` evenly spaced inputs, starting with the first. */
export function sampleInputs<T>(inputs: readonly T[]): T[] {
  return inputs.filter((_, index) => index % INPUT_STRIDE === 0)
}

/** Parameters for `fc.assert`. The seed is fixed, so that a property passes or fails on every run alike. */
export function propertyRuns(fullCount: number, seed = 1) {
  return { numRuns: inputCount(fullCount), seed, includeErrorInReport: true }
}
