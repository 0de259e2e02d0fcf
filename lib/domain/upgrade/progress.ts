/** Describes the progress of an upgrade, for its status, the command and the diagnosis. Pure. */
import type { HostPhase, HostStatus } from '../../../crds/upgrade/upgrade.ts'
import type { Operation } from '../diagnosis/report.ts'
import type { Attempt } from './facts.ts'

export type HostProgress = Pick<HostStatus, 'name' | 'phase' | 'message'>

export const UPGRADE_OPERATION: Operation = {
  type: 'Upgrade',
  follow: 'flotilla upgrade',
  cancel: 'flotilla upgrade --cancel',
}

export const ATTEMPT_PHASES: Readonly<Record<Attempt['state'], HostPhase>> = {
  running: 'Installing',
  upgraded: 'Upgraded',
  unchanged: 'Unchanged',
  'rolled-back': 'RolledBack',
  failed: 'Failed',
}

const FAILURES: Readonly<Partial<Record<HostPhase, string>>> = {
  Unchanged: 'was left unchanged',
  RolledBack: 'rolled back to its previous version, because the new one failed',
  Failed: 'is unhealthy and could not roll back; see "journalctl -u flotilla-upgrade" there',
  Unknown: 'reported no result; if it was installing, it finishes or rolls back by itself',
}

/** Explains a host that has failed or was left out. Further lines quote the host, and are not sanitized. */
export function describeProblem({ name, phase, message = '' }: HostProgress): string[] {
  const failure = FAILURES[phase]
  const text = failure === undefined ? `${name}: ${message}` : `${name} ${failure}:\n${message}`
  return text.trimEnd().split('\n')
}

export function summarizeProblem(host: HostProgress): string {
  return describeProblem(host).slice(0, 2).join(' ')
}
