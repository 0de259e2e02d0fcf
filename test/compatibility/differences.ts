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
  '0.5.0': [
    {
      path: 'test/integration/compose/records.test.ts',
      test: 'a second apply waits for the first, a rollback returns to the first, and a delete leaves no record',
      failure: 'not to include "flotilla-compose"',
      reason: 'As in Compose, a service that is not in the file stays without --remove-orphans, and so do its records.',
    },
  ],
}
