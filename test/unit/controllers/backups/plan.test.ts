import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { dueAtMs, pauseBackoffEndMs, selectAnnotations } from '../../../../controllers/backups/plan.ts'
import { type BackupPolicy, policyFor } from '../../../../crds/backup/backup-policy.ts'
import { checkRepositoryUrl } from '../../../../crds/backup/backup-repository.ts'
import type { VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { judgeBackups } from '../../../../lib/domain/backups/health.ts'
import { stateDirectories } from '../../../../lib/domain/backups/state-directories.ts'
import { explainRetention, selectExpired } from '../../../../lib/domain/restic/expiry.ts'
import { completedBackup, recordedCopy, takenFrom } from '../../../support/backups/backup-records.ts'

const at = (time: string) => Date.parse(`2026-03-${time}:00Z`)
const policy = (name: string, spec: object) =>
  ({ metadata: { name }, spec: { schedule: '0 */6 * * *', ...spec } }) as BackupPolicy
const backup = (phase: string, time: string) =>
  ({ metadata: {}, status: { phase, completionTime: `2026-03-${time}:00Z` } }) as VolumeBackup

test('the first backup is due at once, later ones on schedule, and retries with backoff', () => {
  const due = (...backups: VolumeBackup[]) => dueAtMs(policy('p', {}), backups)
  assert.is(due(), 0)
  assert.is(due(backup('Completed', '02T07:00'), backup('Failed', '02T06:00')), at('02T12:00'))
  assert.is(due(backup('Failed', '02T07:00'), backup('Completed', '02T00:00')), at('02T07:01'))
  assert.is(due(backup('Failed', '02T07:00'), backup('Failed', '02T06:00')), at('02T07:04'))
  assert.is(due(backup('Failed', '02T11:59'), backup('Failed', '02T06:00')), at('02T12:00'))
  assert.is(due(backup('Running', '02T07:00')), Number.POSITIVE_INFINITY)
  assert.is(dueAtMs(policy('p', { suspend: true }), []), Number.POSITIVE_INFINITY)
})

test('a first backup is overdue an hour after its data and its policy exist', () => {
  const current = recordedCopy('data', { origin: { operation: 'Creation', time: '2026-03-02T01:00:00Z' } })
  const isOverdue = (time: string, creationTimestamp: string, copies = [current]) => {
    const facts = { backups: [], copies, policy: { ...policy('p', {}), metadata: { name: 'p', creationTimestamp } } }
    return (
      judgeBackups(current.spec.owner, { ...facts, now: new Date(at(time)) }).problems[0]?.reason === 'BackupOverdue'
    )
  }
  assert.not.ok(isOverdue('02T01:59', '2026-03-01T00:00:00Z'))
  assert.ok(isOverdue('02T02:02', '2026-03-01T00:00:00Z'))
  assert.not.ok(isOverdue('02T02:02', '2026-03-02T02:00:00Z'))
  assert.not.ok(isOverdue('09T00:00', '2026-03-01T00:00:00Z', []))
})

test("a run is not due again because the machine's clock is behind", () => {
  const status = { phase: 'Completed', startTime: '2026-03-02T06:00:00.020Z', snapshotTime: '2026-03-02T05:59:57Z' }
  assert.is(dueAtMs(policy('p', {}), [{ metadata: {}, status } as VolumeBackup]), at('02T12:00'))
})

for (const [operation, dueTime] of [
  ['Import', '02T08:00'],
  ['Revert', '02T08:00'],
  ['Reset', '02T12:00'],
  ['Failover', '02T12:00'],
] as const)
  test(`${operation}: an earlier backup does not count for the new data`, () => {
    const origin = { operation, time: '2026-03-02T08:00:00Z' }
    const current = recordedCopy('new', { origin, lineage: { id: 'new', operation } })
    const judge = (...backups: VolumeBackup[]) => [
      dueAtMs(policy('p', {}), backups, current),
      judgeBackups(current.spec.owner, { backups, copies: [current], now: new Date() }).latestOfCurrent,
    ]
    const earlier = completedBackup('02T07', takenFrom('old'))
    const later = completedBackup('02T09', takenFrom('new'))
    assert.equal(judge(earlier), [at(dueTime), undefined])
    assert.equal(judge(completedBackup('02T07')), [at(dueTime), undefined])
    assert.equal(judge(completedBackup('02T09', { phase: 'Failed' }), earlier), [at('02T09:01'), undefined])
    assert.equal(judge(later, earlier), [at('02T12:00'), later])
  })

test('a backup of new data does not expire the last backup of the replaced copy', () => {
  const backups = [completedBackup('02T09', takenFrom('new')), completedBackup('02T07', takenFrom('old'))]
  const copies = [recordedCopy('new'), recordedCopy('old', { role: 'Kept', reason: 'Replaced' })]
  assert.equal(selectExpired(explainRetention(backups, { copies, findRetention: () => ({ keepLast: 1 }) })), [])
})

test('a specific policy takes precedence over the default one', () => {
  const policies = [
    policy('default', { claims: {}, units: {} }),
    policy('shop', { claims: { namespaces: ['shop'], selector: { matchLabels: { app: 'db' } } } }),
  ]
  const chosen = (metadata: object) =>
    policyFor(policies, { name: 'x', labels: { app: 'db' }, ...metadata })?.metadata.name
  assert.equal([{ namespace: 'shop' }, { namespace: 'other' }, {}].map(chosen), ['shop', 'default', 'default'])
  assert.is(chosen({ namespace: 'shop', ownerReferences: [{ kind: 'Pod', controller: true }] }), undefined)
})

test('state directories follow drop-ins, specifiers and quotes, and stay below /var/lib', () => {
  const content = '[Service]\r\nStateDirectory=dropped\r\n'
  const dropIns = [
    { name: 'a.conf', content: '[Service]\nStateDirectory=\nStateDirectory=%p/%i "a b" c:link ../etc /etc\n' },
  ]
  const unit = { metadata: { name: 'db@1.service' }, spec: { content, dropIns } } as Unit
  assert.equal(stateDirectories(unit), ['db/1', 'a b', 'c'])
})

test('a state directory inside another one is not listed separately', () => {
  const content = '[Service]\nStateDirectory=app/cache app/ ./app apple/x .\n'
  assert.equal(stateDirectories({ metadata: { name: 'a.service' }, spec: { content } } as Unit), ['app', 'apple/x'])
})

test('a repository URL is remote and has no password', () => {
  for (const url of [
    's3:s3.example/b',
    's3:http://10.0.0.1:8333/b/c',
    'rest:https://h:8000/',
    'sftp:u@h:/p',
    'sftp://u@h:2222//p',
  ])
    assert.is(checkRepositoryUrl(url), undefined, url)
  for (const url of [
    '',
    '/srv',
    's3:http://host',
    's3://bucket/x',
    'rclone:x:',
    'sftp:-oProxyCommand=x@h:/p',
    'rest:http://u@h/',
  ])
    assert.match(checkRepositoryUrl(url) ?? url, 'must be')
  for (const url of ['rest:https://u:p@h/', 's3:https://k:s@h/b', 'sftp://u:p@h/p'])
    assert.match(checkRepositoryUrl(url) ?? url, 'password')
})

test('reaching the pause limit delays the next backup, until the policy changes or a backup succeeds', () => {
  const completionTime = new Date(0).toISOString()
  const stalled = {
    metadata: {},
    status: { phase: 'Failed', completionTime, exceededPauseSeconds: 30 },
  } as VolumeBackup
  const hours = (spec: object, ...backups: VolumeBackup[]) => pauseBackoffEndMs(policy('p', spec), backups) / 3_600_000
  assert.equal(
    [0, 1, 2, 3, 4].map((count) => hours({}, ...Array(count).fill(stalled))),
    [0, 6, 12, 24, 24],
  )
  for (const spec of [{ maxPauseSeconds: 31 }, { freeze: false }, { dump: {} }]) assert.is(hours(spec, stalled), 0)
  assert.is(hours({}, backup('Completed', '02T07:00'), stalled), 0)
})

test('the failure shows the end of that delay while it lasts, also to a tenant, who cannot read the policy', () => {
  const failed = (time: string, exceededPauseSeconds = 30) =>
    completedBackup(time, { phase: 'Failed', policyName: 'p', exceededPauseSeconds })
  const shownEnd = (...backups: VolumeBackup[]) => {
    const { problems } = judgeBackups(recordedCopy('data').spec.owner, { backups, now: new Date(at('02T08:00')) })
    return /wait until (\S+),/.exec(problems[0]?.message ?? '')?.[1]
  }
  assert.is(shownEnd(failed('02T07')), '2026-03-02T13:00:00Z')
  assert.is(shownEnd(failed('02T07'), failed('02T01')), '2026-03-02T19:00:00Z')
  assert.is(shownEnd(failed('02T01')), undefined)
  assert.is(shownEnd(failed('02T07', 0.7)), undefined)
})

test("a claim's annotations are saved, except those about its volume and those that are too large", () => {
  const helm = { 'meta.helm.sh/release-name': 'shop' }
  const binding = { 'pv.kubernetes.io/bind-completed': 'yes', 'flotilla.dev/used-bytes': '1' }
  assert.equal(selectAnnotations({ large: 'x'.repeat(9_000), ...binding, ...helm }), helm)
  assert.is(selectAnnotations(binding), undefined)
})

test.run()
