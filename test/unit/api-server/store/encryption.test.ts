/** Encryption of Secrets at rest, including key rotation, crashes and wrong keys. */
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openEmbeddedStore } from '../../../../api-server/store/embedded/embedded.ts'
import { restoreSnapshot } from '../../../../api-server/store/embedded/restore.ts'
import { KEY_RECORD, readRecord, SECRETS } from '../../../../api-server/store/encryption/record.ts'
import { needsRewrap } from '../../../../api-server/store/encryption/rotation.ts'
import { type EncryptedStore, withEncryption } from '../../../../api-server/store/encryption/sealed.ts'
import { openMemoryStore } from '../../../../api-server/store/memory.ts'
import type { Store } from '../../../../api-server/store/store.ts'
import { generatePrivateKey } from '../../../../lib/pki/certificates.ts'
import { ALL, collectEvents, failure, put, remove, text, write } from '../../../suites/store-backend.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { until } from '../../../support/until.ts'

const test = suite('encrypted store')
const [AUTHORITY, OTHER] = [await generatePrivateKey(), await generatePrivateKey()]
const A = '/r/core/secrets/default/a'
const log = pino({ enabled: false })

const sealed = (
  store: Store,
  authorities = [AUTHORITY],
  incompatibleServers: readonly string[] = [],
): Promise<EncryptedStore> =>
  withEncryption(store, {
    authorityKeys: () => authorities,
    incompatibleServers: async () => incompatibleServers,
    log,
    graceMs: 0,
  })

/** Returns `store` with some members overridden. */
function altered(store: Store, changes: Partial<Store>): Store {
  return new Proxy(store, {
    get(target, name) {
      const value: unknown = name in changes ? Reflect.get(changes, name) : Reflect.get(target, name, target)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
}

/** Rotates, if need be, until everything is under one key. */
async function settled({ secretKeys }: EncryptedStore): Promise<void> {
  const stop = new AbortController()
  const running = secretKeys.run(stop.signal)
  await until(async () => !(await secretKeys.report()).isRotating, { what: 'one key is left' })
  stop.abort()
  await running
}

async function raw(store: Store): Promise<string> {
  return (await store.list(ALL)).items.map(({ value }) => Buffer.from(value).toString('latin1')).join('\n')
}

test('the backend holds ciphertext, while reads, lists, watches and failed compares return plaintext', async () => {
  await using backend = openMemoryStore()
  const store = await sealed(backend)
  const first = await write(store, put(A, 'hunter2'))
  await write(store, put('/r/core/configmaps/default/a', 'plain'), put(`${SECRETS.start}default/b`, 'hunter2'))
  assert.match(await raw(backend), /plain/)
  assert.not.match(await raw(backend), /hunter2/)
  assert.is(text((await store.get(A)).kv), 'hunter2')
  assert.equal((await store.list(SECRETS)).items.map(text), ['hunter2', 'hunter2'])
  const lost = await store.txn({ compare: [{ key: A, modified: 1n }], operations: [put(A, 'x')] })
  assert.ok(!lost.ok && lost.current.length === 1 && text(lost.current[0]) === 'hunter2')
  const last = await write(store, put(A, 'changed'))
  const events = (await collectEvents(store, { range: SECRETS, after: first - 1n, until: last })).flat()
  assert.equal(
    events.map(({ kv, previous }) => [text(kv), text(previous)]),
    [
      ['hunter2', undefined],
      ['hunter2', undefined],
      ['changed', 'hunter2'],
    ],
  )
})

test('a rotation while two servers write loses nothing and drops the old key', async () => {
  await using backend = openMemoryStore()
  const [one, other] = [await sealed(backend), await sealed(backend)]
  for (let i = 0; i < 700; i++) await write(one, put(`${SECRETS.start}default/${i}`, `old ${i}`))
  await settled(one)
  const [before] = (await one.secretKeys.report()).keys
  const rotating = one.secretKeys.rotate().then(() => settled(one))
  // The other server does not know the new key, so its writes are rejected and retried.
  for (let i = 0; i < 50; i++) await write(other, put(`${SECRETS.start}default/${i * 14}`, `new ${i * 14}`))
  await rotating
  const { keys, unencrypted } = await one.secretKeys.report()
  assert.equal([keys.length, keys[0]?.secrets, unencrypted], [1, 700, 0])
  assert.is.not(keys[0]?.name, before?.name)
  assert.not.match(await raw(backend), new RegExp(`:${before?.name}:`))
  for (const store of [one, other]) {
    const { items } = await store.list(SECRETS)
    for (const item of items) {
      const i = Number(item.key.slice(SECRETS.start.length + 'default/'.length))
      assert.is(text(item), i % 14 === 0 ? `new ${i}` : `old ${i}`)
    }
  }
})

test('an interrupted rotation is resumed, and no key in use is dropped', async () => {
  await using backend = openMemoryStore()
  const store = await sealed(backend)
  for (let i = 0; i < 200; i++) await write(store, put(`${SECRETS.start}default/${i}`, `v${i}`))
  await settled(store)
  await store.secretKeys.rotate()
  // Simulates a crash during re-encryption.
  let left = 100
  const txn: Store['txn'] = async (...given) => {
    if (left-- <= 0) throw new Error('killed')
    return backend.txn(...given)
  }
  const killed = await sealed(altered(backend, { txn }))
  const stop = new AbortController()
  const running = killed.secretKeys.run(stop.signal)
  await until(() => left < 0, { what: 'it was killed' })
  stop.abort()
  await running
  const next = await sealed(backend)
  const half = await next.secretKeys.report()
  assert.is(half.keys.length, 2)
  assert.ok(half.keys.every(({ secrets }) => secrets > 0))
  await settled(next)
  assert.is((await next.secretKeys.report()).keys.length, 1)
  assert.is((await next.list(SECRETS)).items.filter((item) => text(item)?.startsWith('v')).length, 200)
})

test('existing plaintext Secrets are encrypted and their history is compacted', async () => {
  await using backend = openMemoryStore()
  const revision = await write(backend, put(A, 'hunter2'))
  const store = await sealed(backend)
  assert.is(text((await store.get(A)).kv), 'hunter2')
  await settled(store)
  await until(async () => (await store.secretKeys.report()).unencrypted === 0, { what: 'it is encrypted' })
  await settled(store)
  assert.match(String(await failure(backend.get(A, { at: revision }))), /compacted/)
  assert.not.match(await raw(backend), /hunter2/)
})

test('corrupt values and keys cause an error and are not modified', async () => {
  await using backend = openMemoryStore()
  const store = await sealed(backend)
  await write(store, put(A, 'hunter2'))
  const value = (await backend.get(A)).kv?.value ?? new Uint8Array()
  const record = (await backend.get(KEY_RECORD)).kv?.value ?? new Uint8Array()
  const refused: readonly (readonly [string, Uint8Array, RegExp])[] = [
    ['moved', value, /the Secret default\/moved cannot be decrypted.*restore a backup/],
    ['cut', value.subarray(0, 60), /the Secret default\/cut cannot be decrypted/],
    ['shorter', value.subarray(0, 20), /which is no longer in the store: restore a backup/],
    [
      'unknown',
      Buffer.from('k8s:enc:aesgcm:v1:lost:xxxxxxxxxxxxxxxxxxxxxxxxxxxxxx'),
      /with the key lost, which is no longer/,
    ],
  ]
  for (const [name, bytes, sentence] of refused) {
    const key = `${SECRETS.start}default/${name}`
    await backend.txn({ compare: [], operations: [{ do: 'put', key, value: bytes }] })
    assert.match(String(await failure(store.get(key))), sentence)
    assert.equal((await backend.get(key)).kv?.value, bytes)
  }
  assert.match(String(await failure(sealed(backend, [OTHER]))), /a different one: copy ca\.key and ca\.crt/)
  await backend.txn({ compare: [], operations: [{ do: 'put', key: KEY_RECORD, value: record.subarray(0, 99) }] })
  assert.match(String(await failure(sealed(backend))), /record of the keys .* is damaged: restore a backup/)
  await write(backend, remove(KEY_RECORD))
  assert.match(String(await failure(write(store, put(A, 'x')))), /were deleted from the store.*restore a backup/)
  assert.equal((await backend.get(A)).kv?.value, value)
})

/** Simulates an etcd that other servers may share. */
function shared(backend: Store, allowsOlderReleases: boolean): Store {
  let admits = allowsOlderReleases
  const state = {
    storeID: 'test',
    get allowsOlderReleases() {
      return admits
    },
    needsCompaction: async () => false,
    async lockOutOlderReleases() {
      admits = false
    },
  }
  return altered(backend, { shared: state })
}

test('Secrets stay unencrypted until a rotation if some servers could not read them', async () => {
  await using backend = openMemoryStore()
  const store = await sealed(shared(backend, true))
  await write(store, put(A, 'hunter2'))
  await settled(store)
  assert.match((await store.secretKeys.report()).obstacle ?? '', /run "flotilla secrets rotate" once all servers run/)
  assert.match(await raw(backend), /hunter2/)
  await store.secretKeys.rotate()
  await settled(store)
  assert.not.match(await raw(backend), /hunter2/)

  await using mixed = openMemoryStore()
  const beside = await sealed(shared(mixed, false), [AUTHORITY], ['10.0.0.2:6443'])
  await write(beside, put(A, 'hunter2'))
  assert.match((await beside.secretKeys.obstacle()) ?? '', /10\.0\.0\.2:6443; upgrade them/)
  assert.match(await raw(mixed), /hunter2/)
})

test('a CA rotation rewraps the keys without locking out either CA too early', async () => {
  const cases: readonly (readonly [locked: string[], own: string[], isDue: boolean])[] = [
    [['old'], ['old'], false],
    [['old'], ['new', 'old'], true],
    [['new', 'old'], ['old'], false],
    [['new', 'old'], ['new', 'old'], false],
    [['new', 'old'], ['new'], true],
    [[], ['old'], true],
  ]
  for (const [locked, own, isDue] of cases) assert.is(needsRewrap(locked, own), isDue, `${locked} ${own}`)
  await using backend = openMemoryStore()
  await write(await sealed(backend), put(A, 'hunter2'))
  await sealed(backend, [OTHER, AUTHORITY])
  for (const authority of [AUTHORITY, OTHER])
    assert.is(text((await (await sealed(backend, [authority])).get(A)).kv), 'hunter2')
  assert.match(String(await failure(sealed(backend, [AUTHORITY]))), /belong to the certificate authority/)
})

test('a backup includes the keys, and a restore under another CA rotates them', async () => {
  await using backend = openMemoryStore()
  const store = await sealed(backend)
  await write(store, put(A, 'hunter2'))
  const [file, dataDir] = [join(tempDir(), 'backup'), tempDir()]
  await store.snapshot(file)
  await restoreSnapshot(file, dataDir)
  await using restored = await openEmbeddedStore({ dataDir })
  assert.not.match(await raw(restored), /hunter2/)
  const elsewhere = await sealed(restored, [OTHER])
  assert.is(text((await elsewhere.get(A)).kv), 'hunter2')
  await settled(elsewhere)
  const [old, now] = [await store.secretKeys.report(), await elsewhere.secretKeys.report()]
  assert.is(now.keys.length, 1)
  assert.is.not(now.keys[0]?.name, old.keys[0]?.name)
  const record = (await restored.get(KEY_RECORD)).kv?.value ?? new Uint8Array()
  assert.is(readRecord(record, [OTHER]).authorities.length, 1)
})

test.run()
