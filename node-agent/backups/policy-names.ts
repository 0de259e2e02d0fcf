/** Names the BackupPolicies in which an error's remedy must be applied. */
import { DEFAULT_POLICY } from '../../crds/backup/backup-policy.ts'

/** Undefined for a volume that no policy selects. */
export type PolicyName = string | undefined

export function formatPolicies(names: readonly PolicyName[]): string {
  const references = names.map((name) => (name ? `backuppolicy/${name}` : 'a new BackupPolicy for this volume'))
  return [...new Set(references)].join(' and ')
}

/** For a dump or `freeze: false`. In the default policy, these would also change the backups of unrelated volumes. */
export function formatMethodPolicies(names: readonly PolicyName[]): string {
  return formatPolicies(names.map((name) => (name === DEFAULT_POLICY ? undefined : name)))
}
