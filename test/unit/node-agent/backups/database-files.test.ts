import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { choosePauseLimit } from '../../../../node-agent/backups/pause-limit.ts'
import { checkSharedSnapshot } from '../../../../node-agent/volume-transfers/shared-snapshot.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('the files of replicated databases')
const MAY_BE_PRIMARY = { maxPauseSeconds: 3 }
const MEMBERS = ['data-db-0', 'data-db-1']

function createVolume(file: string, content = ''): string {
  const volume = tempDir()
  mkdirSync(dirname(join(volume, file)), { recursive: true })
  writeFileSync(join(volume, file), content)
  return volume
}

function check(file: string, claimNames: string[]): Promise<string> {
  const spec = { claimName: 'data-db-1', group: { name: 'group', claimNames } }
  return checkSharedSnapshot(createVolume(file), 'abc', { metadata: { namespace: 'shop', name: 't' }, spec }).then(
    (warning) => warning ?? 'accepted',
    (error: unknown) => `refused: ${errorMessage(error)}`,
  )
}

test('a possible etcd leader is paused for less than an election timeout, unless the policy allows more', async () => {
  const etcd = [createVolume('data/member/snap/db')]
  assert.is(await choosePauseLimit({ maxPauseSeconds: 60 }, MAY_BE_PRIMARY, etcd), 0.7)
  assert.is(await choosePauseLimit(undefined, MAY_BE_PRIMARY, [createVolume('dump.rdb')]), 3)
  assert.is(await choosePauseLimit({ maxPrimaryPauseSeconds: 8 }, MAY_BE_PRIMARY, etcd), 8)
  assert.is(await choosePauseLimit({ maxPrimaryPauseSeconds: 8, maxPauseSeconds: 5 }, MAY_BE_PRIMARY, etcd), 5)
})

test('a standby has the ordinary limit', async () => {
  const etcd = [createVolume('member/snap/db')]
  assert.is(await choosePauseLimit({}, {}, etcd), 30)
  assert.is(await choosePauseLimit({ maxPrimaryPauseSeconds: 8 }, {}, etcd), 30)
})

test('the files of an etcd member are not restored into several members', async () => {
  const refusal = await check('etcd/default.etcd/member/snap/db', MEMBERS)
  assert.match(refusal, /^refused: .*restore pvc\/shop\/data-db-0 --snapshot abc --as/)
  assert.match(refusal, 'snapshot restore etcd/default.etcd/member/snap/db')
  assert.is(await check('member/snap/db', ['data-db-1', 'wal-db-1']), 'accepted')
  assert.is(await check('pgdata/PG_VERSION', MEMBERS), 'accepted')
})

test('a restore of Galera prints the bootstrap steps', async () => {
  assert.match(await check('data/grastate.dat', MEMBERS), /^warning: .*data\/grastate.dat/)
})

test.run()
