/** Queries over RestoreTests. Imports only types, so that the console can use it. */
import type { RestoreTest } from '../../../crds/backup/restore-test.ts'
import type { BackupSource } from '../../../crds/backup/volume-backup.ts'

type Test = Readonly<RestoreTest>

export function isTestFinished({ status }: Test): boolean {
  return status?.phase === 'Completed' || status?.phase === 'Failed'
}

/** Whether a machine may be reading the repository for this test. */
export function isTestAssigned(test: Test): boolean {
  return test.status?.machineName !== undefined && !isTestFinished(test)
}

export function requestedSource({ metadata, spec }: Test): BackupSource {
  return { ...spec.source, namespace: metadata.namespace ?? '' }
}

/** The requested source, the other members of its backup's set, and their replicas. */
export function testedSources(test: Test): BackupSource[] {
  const source = requestedSource(test)
  const { backups = [], replicaNames = [] } = test.status ?? {}
  const names = new Set([source.name, ...backups.map(({ sourceName }) => sourceName), ...replicaNames])
  return [...names].map((name) => ({ ...source, name }))
}

/** In Unix milliseconds. Unlike the completion time, it does not depend on a machine's clock. */
export function testTimeMs({ metadata, status }: Test): number {
  return Date.parse(status?.startTime ?? metadata.creationTimestamp ?? '')
}

/** The tests that cover a source, newest first. */
export function testHistory(tests: readonly Test[], source: BackupSource): Test[] {
  const isSource = ({ kind, namespace, name }: BackupSource): boolean =>
    kind === source.kind && namespace === source.namespace && name === source.name
  return tests.filter((test) => testedSources(test).some(isSource)).sort((a, b) => testTimeMs(b) - testTimeMs(a))
}

/** When a restore test of the source last succeeded. */
export function lastTestSuccessTime(tests: readonly Test[], source: BackupSource): string | undefined {
  return testHistory(tests, source).find(({ status }) => status?.phase === 'Completed')?.status?.completionTime
}

/**
 * The newest failure that no equivalent success has followed. A test without a command proves only that the files can be
 * read, so it does not resolve the failure of a test with one.
 */
export function findUnresolvedFailure(tests: readonly Test[], source: BackupSource): Test | undefined {
  return findDecisiveTests(tests, source).find(({ status }) => status?.phase === 'Failed')
}

/** The last finished test, and the last one with a command. A request that found no backup has tested nothing. */
export function findDecisiveTests(tests: readonly Test[], source: BackupSource): Test[] {
  const results = testHistory(tests, source).filter((test) => isTestFinished(test) && test.status?.backups)
  const lastWithCommand = results.find(hasCommand)
  return results.filter((test, index) => index === 0 || test === lastWithCommand)
}

export function hasCommand({ status }: Test): boolean {
  return Boolean(status?.command?.length)
}
