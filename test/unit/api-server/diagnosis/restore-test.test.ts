import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createDiagnoser } from '../../../../api-server/diagnosis/index.ts'
import {
  BackupPolicy,
  BackupRepository,
  KINDS,
  PersistentVolumeClaim,
  RestoreTest,
  VolumeBackup,
} from '../../../../crds/index.ts'
import type { Kind } from '../../../../crds/kind/kind.ts'
import { concernsOnlyData } from '../../../../lib/domain/diagnosis/report.ts'
import { createMemorySource } from './memory-source.ts'

const test = suite('diagnosis of restore tests')
const START = '2026-03-01T05:00:00Z'

function build({ apiVersion, kind, scope }: Kind, name: string, spec: object, status: object = {}) {
  const metadata = { name, uid: kind, creationTimestamp: START, ...(scope === 'Namespaced' && { namespace: 'shop' }) }
  return { apiVersion, kind, metadata, spec, status }
}

/** The reasons that are reported some hours after a daily test has started. */
async function findReasons(phase: string, hours: number, repository: object = {}): Promise<string[]> {
  const spec = { source: { kind: PersistentVolumeClaim.kind, name: 'data' } }
  const objects = [
    build(BackupRepository, 'default', { verifySchedule: '@yearly', ...repository }),
    build(BackupPolicy, 'default', { claims: {}, suspend: true, restoreTest: { schedule: '0 5 * * *' } }),
    build(PersistentVolumeClaim, 'data', {}, { phase: 'Bound' }),
    build(VolumeBackup, 'data', spec, { phase: 'Completed', snapshotTime: START }),
    build(RestoreTest, 'data', spec, { phase, backups: [{ sourceName: 'data' }] }),
  ]
  const now = () => new Date(Date.parse(START) + hours * 3_600_000)
  const { problems } = await createDiagnoser(createMemorySource(KINDS, objects), now).fleet({
    canRead: () => true,
    controlPlane: undefined,
  })
  const reasons = problems.filter(concernsOnlyData).map(({ cause }) => cause.reason)
  return reasons.filter((reason) => reason.startsWith('RestoreTest'))
}

test('a test is overdue if it does not start or does not finish, unless the schedules are off', async () => {
  for (const phase of ['Completed', 'Running']) {
    assert.equal(await findReasons(phase, 23), [])
    assert.equal(await findReasons(phase, 25), ['RestoreTestOverdue'])
    assert.equal(await findReasons(phase, 25, { readOnly: true }), [])
  }
})

test('a failure stays reported, also while the repository is suspended', async () => {
  assert.equal(await findReasons('Failed', 1_000, { suspend: true }), ['RestoreTestFailed'])
})

test.run()
