/** Creates the RestoreTests that are due, assigns each to a machine, and deletes old ones. */
import { createHash } from 'node:crypto'
import { policyFor } from '../../crds/backup/backup-policy.ts'
import { type BackupRepository, REPOSITORY_NAME } from '../../crds/backup/backup-repository.ts'
import { listRestorableSources, templateKey } from '../../crds/backup/replica-backups.ts'
import { RestoreTest, type RestoreTestStatus } from '../../crds/backup/restore-test.ts'
import {
  type BackupSource,
  backupNamePrefix,
  backupSourceKey,
  backupTemplateKey,
  completedBackups,
  parseSourceKey,
  sourceFor,
  sourceKey,
  type VolumeBackup,
} from '../../crds/backup/volume-backup.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import {
  isTestAssigned,
  isTestFinished,
  testedSources,
  testHistory,
  testTimeMs,
} from '../../lib/domain/backups/restore-test-history.ts'
import { NOT_ENABLED } from '../../lib/domain/restic/repository.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { type Context as BackupContext, findCurrentCopy, findSubject } from '../backups/subjects.ts'
import { addIsolatedPod } from './application.ts'
import { failed, type Observed, pending, planTest, superviseTest } from './plan.ts'
import { selectTestsToKeep, testDueAtMs, testEndMs } from './schedule.ts'

/** The caller starts the informers. */
interface Options extends ControllerDeps, BackupContext {
  readonly repositories: Informer<BackupRepository>
}

interface Context extends Options {
  readonly restoreTests: Informer<RestoreTest>
}

type Test = Readonly<RestoreTest>

const POLL_MS = { idle: 60_000, active: 3_000 }
/** Lets a client read the result. */
const MIN_KEEP_MS = 60_000

const byTestedSource = (test: Test): string[] => testedSources(test).map(sourceKey)

export function createRestoreTests(options: Options): Runnable {
  const { client, repositories, policies, backups, log } = options
  const restoreTests = createInformer({ client, kind: RestoreTest, log })
  const context = { ...options, restoreTests }
  const reconcile: Reconcile = async (_, { signal }) => {
    const repository = repositories.get(REPOSITORY_NAME)?.spec
    const tests = restoreTests.list()
    if (repository === undefined && tests.length === 0) return DONE
    const active = tests.filter((test) => !isTestFinished(test)).sort((a, b) => testTimeMs(a) - testTimeMs(b))
    await forEachConcurrently(active, 1, (test) => advance(test, context, signal))
    await deleteOldTests(context, signal)
    const isScheduling = repository && !repository.suspend && !repository.readOnly
    const nextMs = isScheduling ? await createDueTests(context, signal) : Number.POSITIVE_INFINITY
    const pollMs = active.length > 0 ? POLL_MS.active : POLL_MS.idle
    return { requeueAfterMs: Math.min(Math.max(0, nextMs - Date.now()), pollMs) }
  }
  const controller = createController({ name: 'restore-test', reconcile, log })
  const inputs = [repositories, policies, backups, restoreTests]
  return group('restore tests', [
    restoreTests,
    controller,
    createTrigger('restore-test trigger', inputs, () => controller.enqueue('all')),
  ])
}

function findBackups(source: BackupSource, { backups }: Context): Readonly<VolumeBackup>[] {
  const all = completedBackups(backups.inGroup(backupTemplateKey, templateKey(source)), source)
  // The backups of a deleted namespace are listed elsewhere, and cannot be restored from there.
  return all.filter(({ metadata }) => metadata.namespace === source.namespace)
}

function findTests(source: BackupSource, { restoreTests }: Context): Test[] {
  return testHistory(restoreTests.inGroup(byTestedSource, sourceKey(source)), source)
}

function observe(context: Context): Observed {
  const { machines, units, policies } = context
  return {
    nowMs: Date.now(),
    machines: machines.list(),
    backups: (source) => findBackups(source, context),
    policySettings: (source) => {
      const metadata = findSubject(source, context)?.metadata
      return metadata && policyFor(policies.list(), metadata)?.spec.restoreTest
    },
    // The command of a Unit runs where the Unit is loaded.
    locate: (source) =>
      source.kind === 'Unit'
        ? units.get(source.name)?.status?.machineName
        : findCurrentCopy(source, context)?.spec.machineName,
  }
}

async function advance(test: Test, context: Context, signal: AbortSignal): Promise<void> {
  const status = isTestAssigned(test) ? superviseTest(test, observe(context)) : await assign(test, context, signal)
  if (status === undefined || status.message === test.status?.message) return
  const { name, namespace = '', resourceVersion } = test.metadata
  const body = { metadata: { resourceVersion }, status }
  await context.client
    .patch(RestoreTest, name, { namespace, subresource: 'status', type: 'merge', body, signal })
    .catch(ignoreApiError(404))
}

async function assign(test: Test, context: Context, signal: AbortSignal): Promise<RestoreTestStatus> {
  const { client, repositories } = context
  if (!repositories.get(REPOSITORY_NAME)) return failed(NOT_ENABLED, Date.now())
  const plan = planTest(test, observe(context))
  const { machineName, command } = plan.status
  if (machineName === undefined) return plan.status
  if (await isMachineBusy(machineName, context, signal))
    return pending(`waiting for another restore test on ${machineName}`)
  if (command === undefined || test.spec.source.kind === 'Unit') return plan.status
  return addIsolatedPod(plan, test.metadata.namespace ?? '', client, signal)
}

async function isMachineBusy(name: string, { client, restoreTests }: Context, signal: AbortSignal): Promise<boolean> {
  if (restoreTests.list().some((test) => test.status?.machineName === name && isTestAssigned(test))) return true
  // The cache may not have the last assignment yet.
  const { items } = await client.list(RestoreTest, { fieldSelector: fieldEquals('status.machineName', name), signal })
  return items.some(isTestAssigned)
}

async function deleteOldTests(context: Context, signal: AbortSignal): Promise<void> {
  const { client, backups, restoreTests } = context
  for (const test of restoreTests.list()) {
    if (!isTestFinished(test) || Date.now() - testEndMs(test) < MIN_KEEP_MS) continue
    const isKept = testedSources(test)
      .filter((source) => findSubject(source, context) || backups.groups(backupSourceKey).has(sourceKey(source)))
      .some((source) => selectTestsToKeep(findTests(source, context), source).includes(test))
    const { name, namespace = '' } = test.metadata
    if (!isKept) await client.delete(RestoreTest, name, { namespace, signal }).catch(ignoreApiError(404))
  }
}

/** Returns when the next test is due. */
async function createDueTests(context: Context, signal: AbortSignal): Promise<number> {
  const { client, backups } = context
  const policies = context.policies.list()
  let nextMs = Number.POSITIVE_INFINITY
  if (!policies.some(({ spec }) => spec.restoreTest?.schedule)) return nextMs
  // A replica may have no backups of its own.
  const claimKeys = context.claims.list().map(({ metadata }) => sourceKey(sourceFor(metadata)))
  const keys = new Set([...backups.groups(backupSourceKey).keys(), ...claimKeys])
  const sources = [...keys].sort().flatMap((key) => parseSourceKey(key) ?? [])
  const started = new Set<string>()
  const isBeingTested = (source: BackupSource): boolean =>
    started.has(sourceKey(source)) || !findTests(source, context).every(isTestFinished)
  for (const source of sources) {
    const metadata = findSubject(source, context)?.metadata
    const policy = metadata && policyFor(policies, metadata)
    if (!policy || metadata.deletionTimestamp) continue
    const dueMs = testDueAtMs(policy, findTests(source, context))
    if (dueMs > Date.now()) {
      nextMs = Math.min(nextMs, dueMs)
      continue
    }
    const [newest] = findBackups(source, context)
    if (newest === undefined || listRestorableSources(newest).some((name) => isBeingTested({ ...source, name })))
      continue
    started.add(sourceKey(source))
    // With a stale cache, the same name is created again and rejected.
    const suffix = createHash('sha256').update(`${metadata.uid} ${dueMs}`).digest('hex').slice(0, 8)
    const { kind, namespace, name } = source
    const draft = { metadata: { namespace, name: backupNamePrefix(source) + suffix }, spec: { source: { kind, name } } }
    // A namespace that refuses the test must not block the others. The test is then reported as overdue.
    await client.create(RestoreTest, draft, { signal }).catch(ignoreApiError(403, 409, 422))
  }
  return nextMs
}
