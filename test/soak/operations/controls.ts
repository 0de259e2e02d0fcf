/** The negative controls of the operations test. Each has the steps that expose what it has removed. */
import type { Control } from '../controls.ts'
import type { Check } from './checks/index.ts'

/** In the order in which they are played, so that the lost rows come last. */
export const CONTROLS: Readonly<Record<Check, Control & { readonly steps: string }>> = {
  requests: {
    what: 'the slow Unit has no readiness probe, which the rollouts of 0.3.0 ignored',
    steps: 'restart:slow',
  },
  backups: { what: 'the claims of PostgreSQL are saved at different instants, as in 0.3.0', steps: 'backup:db' },
  commands: {
    what: '"secrets rotate" does nothing, and "drain" prints a remedy with an unknown flag',
    steps: 'rotate-secrets,drain:slow',
    reports: ['"flotilla secrets rotate" did not have its effect', 'the remedy "flotilla drain'],
    patches: [
      {
        file: 'bin/cli/cluster/secrets.ts',
        after: 'export async function rotateSecrets(session: Session): Promise<void> {',
        insert: 'return;',
      },
      { file: 'bin/cli/machines/drain.ts', after: 'to follow it: ${operation.follow', insert: " + ' --unknown'" },
    ],
  },
  alerts: {
    what: 'the diagnosis drops all problems',
    steps: 'outage',
    reports: ['was not sent', 'no problems found'],
    patches: [
      {
        file: 'api-server/diagnosis/fleet-report.ts',
        after: 'const machines = view.list<Machine>(Machine)',
        insert: '; problems.length = 0',
      },
    ],
  },
  rows: { what: 'a drain moves the SQLite Unit without its state, as in 0.3.0', steps: 'drain:ledger' },
}
