import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openCredentialBlobs } from '../../../../node-agent/units/secrets.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('agent: encrypted credentials on disk')
const LOGIN = { secret: 's', key: 'k', credential: 'login' }
const OTHER = { ...LOGIN, credential: '../../other' }

test('an encrypted credential has a stable path and is readable only by its owner', async () => {
  const dataDir = tempDir()
  const blobs = await openCredentialBlobs(dataDir)
  assert.not(blobs.has(LOGIN))
  await blobs.put(LOGIN, 'one')
  const path = blobs.pathOf(LOGIN)
  await blobs.put(LOGIN, 'two')
  const next = await openCredentialBlobs(dataDir)
  assert.ok(next.has(LOGIN))
  assert.equal([next.pathOf(LOGIN), readFileSync(path, 'utf8')], [path, 'two'])
  assert.is(statSync(path).mode & 0o777, 0o600)
})

test('no name escapes the directory, and unused encrypted credentials are removed', async () => {
  const dataDir = tempDir()
  const blobs = await openCredentialBlobs(dataDir)
  await Promise.all([blobs.put(LOGIN, 'a'), blobs.put(OTHER, 'b')])
  const directory = join(dataDir, 'agent/credentials')
  assert.is(readdirSync(directory).length, 2)
  await blobs.retainOnly([OTHER])
  assert.equal(readdirSync(directory), [blobs.pathOf(OTHER).slice(directory.length + 1)])
  assert.equal([blobs.has(LOGIN), blobs.has(OTHER)], [false, true])
})

test.run()
