import { chmodSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { prepareClientSocket } from '../../../../api-server/managed-etcd/socket.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite("etcd's Unix socket")
const log = { info: () => undefined }

test('its directory is private and empty, whatever a crash or a copy left behind', async () => {
  const dataDir = tempDir()
  const socket = await prepareClientSocket(dataDir, log)
  assert.ok(socket)
  chmodSync(socket.directory, 0o755)
  writeFileSync(new URL(socket.url).pathname, '')
  assert.is((await prepareClientSocket(dataDir, log))?.url, socket.url)
  assert.is(statSync(socket.directory).mode & 0o777, 0o700)
  assert.equal(readdirSync(socket.directory), [])
})

test('a path that is too long or cannot be created leaves only TLS', async () => {
  const dataDir = join(tempDir(), 'x'.repeat(100))
  mkdirSync(dataDir)
  assert.is(await prepareClientSocket(dataDir, log), undefined)
  assert.is(await prepareClientSocket(join(tempDir(), 'missing'), log), undefined)
})

test.run()
