/** When restore tests are due, and which finished ones are kept. Pure. */
import type { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import type { RestoreTest } from '../../crds/backup/restore-test.ts'
import type { BackupSource } from '../../crds/backup/volume-backup.ts'
import {
  findDecisiveTests,
  isTestFinished,
  testHistory,
  testTimeMs,
} from '../../lib/domain/backups/restore-test-history.ts'
import { nextRunMs } from '../../lib/domain/backups/schedule.ts'

type Test = Readonly<RestoreTest>

const RECENT_TESTS_KEPT = 3

/** Never before the start, even if the machine's clock is behind. */
export function testEndMs(test: Test): number {
  return Math.max(testTimeMs(test), Date.parse(test.status?.completionTime ?? '') || 0)
}

/** `history` has the source's tests, newest first. The first test is due at once. */
export function testDueAtMs({ spec }: Readonly<BackupPolicy>, history: readonly Test[]): number {
  const schedule = spec.restoreTest?.schedule
  if (schedule === undefined || !history.every(isTestFinished)) return Number.POSITIVE_INFINITY
  const [last] = history
  return last ? nextRunMs(schedule, testEndMs(last), spec.timeZone) : 0
}

/** The most recent tests of a source, its last success, and those that decide whether a failure is reported. */
export function selectTestsToKeep(tests: readonly Test[], source: BackupSource): Test[] {
  const finished = testHistory(tests, source).filter(isTestFinished)
  const lastSuccess = finished.find(({ status }) => status?.phase === 'Completed')
  const decisive = findDecisiveTests(finished, source)
  return finished.filter((test, index) => index < RECENT_TESTS_KEPT || test === lastSuccess || decisive.includes(test))
}
