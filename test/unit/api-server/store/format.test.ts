/**
 * Stores of earlier formats open and work. The fixtures were made by servers of the commits 4d76375 (format 1: three
 * config maps created, one of them changed, one deleted) and e8ca294 (format 2: two Secrets, one of them changed).
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { storeDirectory } from '../../../../api-server/store/embedded/directories.ts'
import { openEmbeddedStore } from '../../../../api-server/store/embedded/embedded.ts'
import { FORMAT } from '../../../../api-server/store/embedded/format.ts'
import { Pending } from '../../../../api-server/store/embedded/pending.ts'
import { LmdbReader } from '../../../../api-server/store/embedded/reader.ts'
import { openTables } from '../../../../api-server/store/embedded/tables.ts'
import { SECRETS } from '../../../../api-server/store/encryption/record.ts'
import { withEncryption } from '../../../../api-server/store/encryption/sealed.ts'
import { prefixRange } from '../../../../api-server/store/store.ts'
import { generatePrivateKey } from '../../../../lib/pki/certificates.ts'
import { collectEvents, failure, formatEvent, put, text, write } from '../../../suites/store-backend.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { until } from '../../../support/until.ts'

const test = suite('store formats')

const FIXTURES = join(import.meta.dirname, '../../../fixtures/store')
const MAPS = prefixRange('/r/core/configmaps/default/')

function unpacked(format = 1): string {
  const dataDir = tempDir()
  mkdirSync(storeDirectory(dataDir))
  writeFileSync(
    join(storeDirectory(dataDir), 'data.mdb'),
    gunzipSync(readFileSync(join(FIXTURES, `format-${format}.mdb.gz`))),
  )
  return dataDir
}

async function formatOf(dataDir: string): Promise<{ format: bigint; cluster: string | undefined }> {
  const tables = openTables(storeDirectory(dataDir))
  const format = new LmdbReader(tables, new Pending()).number('format')
  const cluster = tables.meta.get('cluster')?.toString()
  await tables.root.close()
  return { format, cluster }
}

test('a format 1 store is migrated with its objects, revisions and history', async () => {
  const dataDir = unpacked()
  assert.equal(await formatOf(dataDir), { format: 1n, cluster: undefined })
  const store = await openEmbeddedStore({ dataDir })
  const { items, revision } = await store.list(MAPS)
  assert.equal(
    items.map(({ key }) => key.slice(MAPS.start.length)),
    ['changed', 'kept'],
  )
  assert.match(text(items[0]) ?? '', '"a":"2"')
  const events = (await collectEvents(store, { range: MAPS, after: 0n, until: revision })).flat()
  assert.equal(
    events.map((event) => formatEvent(event).split('=')[0]?.replace(/ @\d+/, '').replace(MAPS.start, '')),
    ['put kept', 'put changed', 'put changed', 'put gone', 'delete gone'],
  )
  assert.is(await write(store, put('/r/new')), revision + 1n)
  await store[Symbol.asyncDispose]()
})

test('a store is migrated once and keeps its generated name', async () => {
  const dataDir = unpacked()
  for (let round = 0; round < 2; round++) await (await openEmbeddedStore({ dataDir }))[Symbol.asyncDispose]()
  const { format, cluster } = await formatOf(dataDir)
  assert.is(format, FORMAT)
  await (await openEmbeddedStore({ dataDir }))[Symbol.asyncDispose]()
  assert.equal(await formatOf(dataDir), { format: FORMAT, cluster })
  assert.match(cluster ?? '', /^[0-9a-f-]{36}$/)
})

test('plaintext Secrets of format 2 are readable, then encrypted and their history compacted', async () => {
  await using store = await openEmbeddedStore({ dataDir: unpacked(2) })
  const authority = await generatePrivateKey()
  const options = {
    authorityKeys: () => [authority],
    incompatibleServers: async () => [],
    log: pino({ enabled: false }),
    graceMs: 0,
  }
  const sealed = await withEncryption(store, options)
  const [words, before] = [/"password":"c3RhcGxl"/, store.revision]
  const kept = (await sealed.list(SECRETS)).items.map(text)
  assert.match(kept[0] ?? '', words)
  const stop = new AbortController()
  const encrypting = sealed.secretKeys.run(stop.signal)
  await until(async () => (await sealed.secretKeys.report()).unencrypted === 0, { what: 'all are encrypted' })
  await until(async () => !(await sealed.secretKeys.report()).isRotating, { what: 'the history is forgotten' })
  stop.abort()
  await encrypting
  assert.equal((await sealed.list(SECRETS)).items.map(text), kept)
  assert.not.match(text((await store.list(SECRETS)).items[0]) ?? '', words)
  assert.match(String(await failure(store.list(SECRETS, { at: before }))), /compacted/)
})

test.run()
