/**
 * Detects a hung mount before a volume is used. A blocked file operation occupies one of the few threads that all pods
 * share and cannot be canceled, so each mount has at most one check in flight.
 */
import { stat, statfs } from 'node:fs/promises'
import { findMountPoint, listMountPoints } from '../../../lib/os/mount-points.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { faultDelay } from '../fault-delay.ts'
import { ContainerError } from '../start-failure.ts'

interface Check {
  /** Rejects at the deadline, so later callers do not wait again. */
  readonly verdict: Promise<unknown>
}

const ANSWER_MS = 10_000
const checks = new Map<string, Check>()

/** Rejects with a ContainerError if the file system of `path` does not answer. An error counts as an answer. */
export async function requireResponsive(path: string): Promise<void> {
  const mountPoint = findMountPoint(path, await listMountPoints())
  // A path on the root file system may be a link to any other.
  const target = mountPoint === '/' ? path : mountPoint
  const check = checks.get(target) ?? startCheck(target)
  await check.verdict.catch(() => {
    const message = `the file system of ${target} does not answer; check its disk or server`
    throw new ContainerError('FailedMount', message, () => checks.get(target) !== check)
  })
}

function startCheck(target: string): Check {
  // Network file systems answer `stat` from their cache, but not `statfs`.
  const answer = stat(target).then(() => statfs(target))
  const done = answer.catch(() => undefined).finally(() => checks.delete(target))
  const check = { verdict: withDeadline(undefined, faultDelay(ANSWER_MS), () => done) }
  checks.set(target, check)
  return check
}
