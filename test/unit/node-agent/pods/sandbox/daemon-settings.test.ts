import { rejects } from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { hasOwnCgroupParent } from '../../../../../node-agent/pods/sandbox/daemon-settings.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suite("the cgroup-parent in Docker's settings")

test('a missing or invalid file sets no parent', async () => {
  const path = join(tempDir(), 'daemon.json')
  assert.is(await hasOwnCgroupParent(path), false)
  writeFileSync(path, '{"cgroup-parent": "own.slice"')
  assert.is(await hasOwnCgroupParent(path), false)
  writeFileSync(path, '{"cgroup-parent": "own.slice"}')
  assert.is(await hasOwnCgroupParent(path), true)
})

test('a file that cannot be read is an error', async () => {
  await rejects(hasOwnCgroupParent(tempDir()), /cannot check .* for a cgroup-parent: EISDIR/)
})

test.run()
