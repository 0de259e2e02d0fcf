/** The intended differences from each release. README.md says which ones are acceptable. */

export interface Difference {
  /** The path of the test file in the release. */
  readonly path: string
  /** The name of the test that fails. */
  readonly test: string
  /** A part of the failure's output, so that the entry does not excuse another failure of the test. */
  readonly failure: string
  readonly reason: string
}

/** By the version of the release. */
export const DIFFERENCES: Readonly<Record<string, readonly Difference[]>> = {
  '0.5.0': [],
}
