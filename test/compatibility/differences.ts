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
    {
      path: 'test/integration/compose/same-objects.test.ts',
      test: 'a missing permission stops an apply and a delete before their first write',
      failure: 'delete services "old" in the namespace limited',
      reason:
        'The delete no longer covers that service without --remove-orphans, so its refusal names only the others.',
    },
    {
      path: 'test/integration/cli/volume-advice.test.ts',
      test: 'the backup of a reinitialized database is marked, and a restore must name its backup',
      failure: 'newly initialized database',
      reason: 'The message is reworded, because the rule applies to any program.',
    },
    {
      path: 'test/integration/team/data.test.ts',
      test: 'a restore warns a tenant of an incomplete or empty backup',
      failure: 'after data was lost',
      reason: 'Restoring an empty backup unasked was a wrong result. The server refuses it unless it is accepted.',
    },
    {
      path: 'test/integration/team/fleet-facts.test.ts',
      test: 'every authenticated user reads the same facts, without the account or the namespaces of a zone',
      failure: '"ClaimFiles"',
      reason: 'The list of the features of the server has more entries.',
    },
    {
      path: 'test/integration/cli/startup.test.ts',
      test: 'a changed bundle, a damaged cache, another CPU or a missing snapshot only costs time',
      failure: 'precompiled-get.js',
      reason: 'It edits an internal file of the build. One file now has the modules of all commands.',
    },
    {
      path: 'test/integration/cli/startup.test.ts',
      test: 'get evaluates only the packages that it needs',
      failure: '@kubernetes',
      reason: 'It infers the packages from the names of internal functions, which the build no longer has.',
    },
    ...['1.20', '1.34'].map((version) => ({
      path: `test/integration/kubectl/kubectl-${version}.test.ts`,
      test: '60-discovery: discovery lists resources, versions and documentation',
      failure: 'rollouts flotilla.dev/v1 true Rollout',
      reason: 'The list of resources has one more kind, Rollout.',
    })),
  ],
}
