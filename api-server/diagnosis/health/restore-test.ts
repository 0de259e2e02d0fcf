/** Failed and overdue restore tests. They never make a claim or workload unhealthy, so they cannot fail a rollout. */
import { testDueAtMs } from '../../../controllers/restore-tests/schedule.ts'
import { BackupPolicy, policyFor } from '../../../crds/backup/backup-policy.ts'
import { BackupRepository, REPOSITORY_NAME } from '../../../crds/backup/backup-repository.ts'
import { isReplicaBackup, listRestorableSources } from '../../../crds/backup/replica-backups.ts'
import {
  type BackupSource,
  backupTimeMs,
  completedBackups,
  sourceFor,
  sourceKey,
} from '../../../crds/backup/volume-backup.ts'
import { PersistentVolumeClaim, RestoreTest, Unit } from '../../../crds/index.ts'
import { age } from '../../../crds/kind/age.ts'
import { checkRestoreTest } from '../../../lib/domain/backups/health.ts'
import {
  isTestFinished,
  lastTestSuccessTime,
  testedSources,
  testHistory,
  testTimeMs,
} from '../../../lib/domain/backups/restore-test-history.ts'
import type { Assessment, Problem } from '../../../lib/domain/diagnosis/report.ts'
import type { Indexer } from '../object-index.ts'
import type { PartialObject, View } from '../view.ts'
import { byState, readBackups, toBackupProblem } from './backup.ts'
import { isOfKind } from './result.ts'

type Test = Readonly<RestoreTest>

/** How long a due test may take to be created, and then to finish. */
const GRACE_MS = { create: 300_000, finish: 24 * 3_600_000 }

const byTestedSource: Indexer = (handle, source) => testedSources(source.read(handle) as RestoreTest).map(sourceKey)

/** The failure of a set is reported once. */
export async function checkRestoreTests(view: View): Promise<Problem[]> {
  const subjects = [...view.list(PersistentVolumeClaim), ...(await view.listGroup<Unit>(Unit, byState, 'stateful'))]
  const problems = new Map<string, Problem>()
  for (const subject of subjects) {
    const problem = await findProblem(subject, view)
    if (problem && !problems.has(problem.cause.message)) problems.set(problem.cause.message, problem)
  }
  return [...problems.values()]
}

/** Adds the results of restore tests to the explanation of a claim or Unit. */
export async function explainRestoreTests(
  object: PartialObject,
  assessment: Assessment,
  view: View,
): Promise<Assessment> {
  if (!isOfKind(object, PersistentVolumeClaim) && !isOfKind(object, Unit)) return assessment
  const source = sourceFor(object.metadata)
  const successTime = lastTestSuccessTime(await findTests(source, view), source)
  const problem = await findProblem(object, view)
  const because = [...assessment.because]
  if (successTime) because.push(`a restore test last succeeded ${age(successTime, view.now)} ago`)
  if (problem === undefined) return { ...assessment, because }
  const next = [...assessment.next, `flotilla volume check ${sourceKey(source)}`]
  return { ...assessment, because: [...because, problem.cause.message], next }
}

async function findTests(source: BackupSource, view: View): Promise<Test[]> {
  return testHistory(await view.listGroup<RestoreTest>(RestoreTest, byTestedSource, sourceKey(source)), source)
}

async function findProblem(subject: PartialObject, view: View): Promise<Problem | undefined> {
  const source = sourceFor(subject.metadata)
  if (!view.canList(RestoreTest, source.namespace)) return undefined
  const tests = await findTests(source, view)
  const failure = checkRestoreTest(source, tests)
  if (failure) return toBackupProblem(subject, 'has failed its restore test', failure)
  const deadlineMs = await findDeadlineMs(subject, tests, view)
  if (view.now.getTime() < deadlineMs) return undefined
  const message = `the restore test is overdue; run "flotilla volume check ${sourceKey(source)}" to see why`
  const finding = { reason: 'RestoreTestOverdue', message, since: new Date(deadlineMs).toISOString(), evidence: [] }
  return toBackupProblem(subject, 'has missed its restore test', finding)
}

/** When the scheduled test becomes overdue; infinity if none is expected. */
async function findDeadlineMs({ metadata }: PartialObject, tests: readonly Test[], view: View): Promise<number> {
  const repository = view.get<BackupRepository>(BackupRepository, undefined, REPOSITORY_NAME)?.spec
  const isScheduling = repository && !repository.suspend && !repository.readOnly && !metadata.deletionTimestamp
  const policy = isScheduling ? policyFor(view.list<BackupPolicy>(BackupPolicy), metadata) : undefined
  if (!policy?.spec.restoreTest?.schedule) return Number.POSITIVE_INFINITY

  const source = sourceFor(metadata)
  const backups = completedBackups(await readBackups(source, view), source)
  const oldest = backups.at(-1)
  if (oldest === undefined) return Number.POSITIVE_INFINITY
  // A test that waits for its machine is listed only under the member for which it was created.
  for (const name of new Set([source.name, ...listRestorableSources(backups[0] ?? oldest)])) {
    const active = (await findTests({ ...source, name }, view)).findLast((test) => !isTestFinished(test))
    if (active) return testTimeMs(active) + GRACE_MS.finish
  }
  // A new replica has backups that are older than its claim.
  const joinedMs = backups.some(isReplicaBackup) ? Date.parse(metadata.creationTimestamp ?? '') : 0
  return Math.max(testDueAtMs(policy, tests), backupTimeMs(oldest), joinedMs) + GRACE_MS.create
}
