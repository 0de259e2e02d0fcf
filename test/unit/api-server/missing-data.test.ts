import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { rejectMissingData, type StoreFlags } from '../../../api-server/missing-data.ts'
import { publishFailure } from '../../../bin/daemons/server-state.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('a server without its data')
type Flags = Omit<StoreFlags, 'dataDir'>
const EMBEDDED: Flags = { store: 'embedded' }
const FIRST: Flags = { store: 'etcd' }
const JOINED: Flags = { store: 'etcd', join: 'server.kubeconfig' }
const EXTERNAL: Flags = { store: 'etcd', etcdEndpoints: 'https://etcd.example:2379' }

/** Resolves with the error, or with "starts". */
function start(flags: Flags, files: readonly string[], isInitializedHost: boolean): Promise<string> {
  const dataDir = tempDir()
  for (const file of files) {
    mkdirSync(dirname(join(dataDir, file)), { recursive: true })
    writeFileSync(join(dataDir, file), 'content')
  }
  return rejectMissingData({ ...flags, dataDir }, isInitializedHost).then(() => 'starts', errorMessage)
}

test('only a new server starts on an empty directory', async () => {
  for (const flags of [EMBEDDED, FIRST, JOINED, EXTERNAL]) {
    assert.is(await start(flags, [], false), 'starts')
    assert.match(await start(flags, [], true), /data is missing .*mount the disk/)
  }
})

test('a server that is not installed notices the loss of its store', async () => {
  const files = ['pki/ca.key', 'controllers.kubeconfig']
  assert.match(await start(EMBEDDED, files, false), 'store/data.mdb')
  assert.match(await start(FIRST, files, false), 'flotilla machine add --server')
})

test('a restored store and a requested join are accepted', async () => {
  assert.is(await start(EMBEDDED, ['store/data.mdb'], true), 'starts')
  assert.is(await start(JOINED, ['join-requested'], true), 'starts')
})

test('a failed join does not allow the previous settings to create a fleet', async () => {
  assert.match(await start(FIRST, ['join-requested'], true), 'data is missing')
})

test('the published error contains no secrets', async () => {
  const directory = tempDir()
  const secrets = `https://me:pw@a.example/t#x abcdef.0123456789abcdef ${'Qk'.repeat(20)}\nclient-key-data: x`
  await publishFailure(new Error(`/var/lib/flotilla/etcd https://10.0.0.1:2380 ${secrets}`), directory)
  const published = readFileSync(join(directory, 'last-error'), 'utf8')
  assert.is(published, '/var/lib/flotilla/etcd https://10.0.0.1:2380 https://***@a.example/*** *** ***\n')
})

test.run()
