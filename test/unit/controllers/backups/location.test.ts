import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { locateUnit } from '../../../../controllers/backups/plan.ts'
import type { BackupPolicy, Unit } from '../../../../crds/index.ts'
import { expectsBackups } from '../../../../lib/domain/backups/schedule.ts'
import { recordedCopy, takenFrom } from '../../../support/backups/backup-records.ts'

const test = suite('backups of Units')
const UNLOADED = { state: { machineName: 'm1' } }
const LOADED = { machineName: 'm1' }
const policy = (spec: object): BackupPolicy => ({ spec: { units: {}, ...spec } }) as BackupPolicy

function unit(status: Unit['status'], disposableState = false): Unit {
  const spec = { content: '[Service]\nStateDirectory=db\n', disposableState }
  return { metadata: { name: 'db.service' }, spec, status } as Unit
}

test('an unloaded Unit is backed up where its current copy is, but not with a dump', () => {
  const location = locateUnit(unit(UNLOADED), recordedCopy('a', { generation: 1 }))
  assert.equal(location, { machineName: 'm1', ...takenFrom('a') })
  assert.is(expectsBackups(unit(UNLOADED), policy({})), true)
  assert.is(expectsBackups(unit(UNLOADED), policy({ dump: { command: ['dump'] } })), false)
})

test('a missing copy is not backed up', () => {
  const missing = recordedCopy('a', { state: 'Missing', report: { message: '/var/lib/db is not mounted' } })
  assert.match(String(locateUnit(unit(LOADED), missing)), '/var/lib/db is not mounted')
})

test('disposable state is backed up on request, or by a policy that selects it by label', () => {
  const cache = unit(LOADED, true)
  assert.equal(locateUnit(cache, undefined), { machineName: 'm1' })
  assert.is(expectsBackups(cache, policy({})), false)
  assert.is(expectsBackups(cache, policy({ units: { selector: { matchLabels: { app: 'cache' } } } })), true)
})

test.run()
