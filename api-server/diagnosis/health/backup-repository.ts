/** The health of the backup repository. */
import {
  type BackupRepository,
  findDamage,
  RETRY_NOW,
  type RepositoryTask,
} from '../../../crds/backup/backup-repository.ts'
import { age } from '../../../crds/kind/age.ts'
import type { Assessment, Cause, Notice, Problem } from '../../../lib/domain/diagnosis/report.ts'
import { READ_ONLY } from '../../../lib/domain/restic/repository.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { View } from '../view.ts'
import { HEALTHY, toBriefAssessment, toObjectRef } from './result.ts'

const TASK_FAILURES: readonly { task: RepositoryTask; reason: string; summary: string }[] = [
  { task: 'serverBackup', reason: 'ServerBackupFailed', summary: "has not received the server's backup" },
  { task: 'imageBackup', reason: 'ImageBackupFailed', summary: 'has not received a loaded image' },
  { task: 'retention', reason: 'RetentionFailed', summary: 'cannot delete expired backups' },
  { task: 'prune', reason: 'PruneFailed', summary: 'cannot free its unused space' },
  { task: 'verification', reason: 'VerificationFailed', summary: 'could not be verified' },
]
/** restic 0.14 has no `repair` command, and later versions still accept `rebuild-index`. */
const REPAIR_STEPS = [
  'list the damaged files: flotilla backups restic check --read-data',
  'move them out of the repository in the storage, then: flotilla backups restic rebuild-index',
  'upload the data that the volumes still have: flotilla volume backup pvc/NAME',
  'if check still names a tree, find its snapshots: flotilla backups restic find --tree TREE',
  'give those up: flotilla backups restic forget SNAPSHOT',
  'verify again: flotilla backups enable',
]
const RETRY_STEPS = ['flotilla backups restic check', 'after a repair, to retry now: flotilla backups enable']
const MAX_NAMED_SOURCES = 3

export function findRepositoryProblems(repository: Readonly<BackupRepository>): Problem[] {
  const { spec, status } = repository
  const object = toObjectRef(repository)
  const problems: Problem[] = []
  const add = (summary: string, reason: string, details: string, time?: string): void => {
    const since = time === RETRY_NOW ? undefined : time
    const cause: Cause = { object, category: 'Backup', reason, message: `it ${summary}: ${details}`, since, inputs: [] }
    problems.push({ object, summary, cause, affected: 1 })
  }
  if (spec.readOnly) add('is read-only, so nothing is backed up', 'BackupRepositoryReadOnly', READ_ONLY)
  const damage = findDamage(repository)
  if (damage) {
    const details = `data is damaged, and even new backups may not restore until it is repaired (${damage.message})`
    add('has failed its verification', 'VerificationFailed', details, damage.sinceTime)
  }
  const keyWarning = status?.serverBackup?.warning
  if (keyWarning) add('has a key that needs attention', 'BackupKeyPending', keyWarning)
  const restore = status?.imageRestore
  if (restore?.error) add('cannot restore a loaded image', 'ImageRestoreFailed', restore.error, restore.lastAttemptTime)
  if (spec.suspend || spec.readOnly) return problems
  for (const { task, reason, summary } of TASK_FAILURES) {
    const { error, lastAttemptTime } = status?.[task] ?? {}
    if (error && !(damage && task === 'verification')) add(summary, reason, error, lastAttemptTime)
  }
  return problems
}

export function findRepositoryNotices(repository: Readonly<BackupRepository>): Notice[] {
  const { suspend, readOnly } = repository.spec
  if (!suspend || readOnly) return []
  return [{ object: toObjectRef(repository), message: 'is suspended; resume with "flotilla backups enable"' }]
}

export function assessRepository(repository: Readonly<BackupRepository>, view: View): Assessment {
  const [first, ...others] = findRepositoryProblems(repository)
  const { lastSuccessTime, lastSubset } = repository.status?.verification ?? {}
  const verified = lastSuccessTime ? `was verified ${age(lastSuccessTime, view.now)} ago` : 'has not been verified yet'
  const result = first ? ({ health: 'failed', cause: first.cause } as const) : HEALTHY
  const assessment = toBriefAssessment(repository, first?.summary ?? verified, result, suggestSteps(repository))
  const because = [...assessment.because, ...others.map(({ cause }) => cause.message)]
  if (lastSubset) because.push(`the last successful verification read part ${lastSubset} of the data`)
  const delayed = (repository.status?.retention?.sources ?? []).flatMap(({ source, previous }) =>
    previous ? [`${source} at ${previous.untilTime}`] : [],
  )
  if (delayed.length > 0)
    because.push(`a shorter retention takes effect for ${abbreviateList(delayed, MAX_NAMED_SOURCES)}`)
  return { ...assessment, because }
}

function suggestSteps(repository: Readonly<BackupRepository>): string[] {
  if (repository.spec.readOnly) return ['only if the original fleet is gone: flotilla backups enable']
  return findDamage(repository) ? REPAIR_STEPS : RETRY_STEPS
}
