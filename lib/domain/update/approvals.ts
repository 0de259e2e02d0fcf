/** The entries of an UpdatePolicy's `spec.approvals`. Each applies to one release only. */

/** Allows the stage to begin. */
export function stageApproval(version: string, stage: string): string {
  return `${version}/stage/${stage}`
}

/** Allows the rollout to continue despite this many failures. A further failure halts it again. */
export function failuresApproval(version: string, failures: number): string {
  return `${version}/despite/${failures}`
}

/**
 * Requests a rollback on every machine that runs the release and can roll back. Valid without a pending approval
 * request.
 */
export function rollbackApproval(version: string): string {
  return `${version}/rollback`
}

/** The highest number of failures that has been approved. */
export function approvedFailures(approvals: readonly string[], version: string): number {
  const begin = failuresApproval(version, 0).slice(0, -1)
  const counts = approvals.flatMap((word) => (word.startsWith(begin) ? Number(word.slice(begin.length)) : []))
  return Math.max(0, ...counts.filter(Number.isInteger))
}
