import * as assert from 'uvu/assert'
import { CompactedError, FutureRevisionError, type Store } from '../../api-server/store/store.ts'
import {
  ALL,
  type ContractTests,
  collectEvents,
  failure,
  formatEvent,
  put,
  remove,
  text,
  write,
} from './store-backend.ts'

async function stateAt(store: Store, at: bigint): Promise<string[]> {
  return (await store.list(ALL, { at })).items.map((kv) => `${kv.key}=${text(kv)}`)
}

/** Old revisions: reads, watches, compaction and persistence across restarts. */
export const HISTORY: ContractTests = {
  'every retained revision can be read': async (store) => {
    const first = await write(store, put('/a', '1'), put('/b', '1'))
    const second = await write(store, put('/a', '2'), remove('/b'))
    const third = await write(store, put('/c', '3'), put('/b', '3'))
    assert.equal(await stateAt(store, first), ['/a=1', '/b=1'])
    assert.equal(await stateAt(store, second), ['/a=2'])
    assert.equal(await stateAt(store, third), ['/a=2', '/b=3', '/c=3'])
    const got = await store.get('/b', { at: first })
    assert.equal([text(got.kv), got.revision], ['1', first])
    assert.is((await store.get('/b', { at: second })).kv, undefined)
  },

  'the pages of a list at one revision are consistent while the store changes': async (store) => {
    const at = await write(store, ...['/a', '/b', '/c', '/d', '/e'].map((key) => put(key, 'old')))
    const seen: string[] = []
    let start = ''
    for (let more = true; more; ) {
      await write(store, put(`/${seen.length}`), put('/c', 'new'), remove('/d'))
      const page = await store.list({ ...ALL, start }, { at, limit: 2 })
      seen.push(...page.items.map((kv) => `${kv.key}=${text(kv)}`))
      start = `${page.items.at(-1)?.key}\0`
      more = page.more
    }
    assert.equal(seen, ['/a=old', '/b=old', '/c=old', '/d=old', '/e=old'])
  },

  'a revision that does not exist yet cannot be read': async (store) => {
    const at = (await write(store, put('/a'))) + 1n
    assert.instance(await failure(store.get('/a', { at })), FutureRevisionError)
    assert.instance(await failure(store.list(ALL, { at })), FutureRevisionError)
  },

  'compacted revisions cannot be read or watched, but later ones can': async (store) => {
    const first = await write(store, put('/a', '1'), put('/gone', '1'))
    await write(store, put('/a', '2'), remove('/gone'))
    const third = await write(store, put('/a', '3'))
    const fourth = await write(store, put('/a', '4'), put('/gone', '4'))
    await store.compact(third)
    await store.compact(third)
    await store.compact(first)
    assert.instance(await failure(store.get('/a', { at: first })), CompactedError)
    assert.instance(await failure(store.list(ALL, { at: first })), CompactedError)
    const error = await failure(collectEvents(store, { after: first, until: fourth }))
    assert.instance(error, CompactedError)
    assert.equal(await stateAt(store, third), ['/a=3'])
    const [batch] = await collectEvents(store, { after: third, until: fourth })
    assert.equal(batch?.map(formatEvent), [`put /a=4 @${fourth}`, `put /gone=4 @${fourth}`])
    assert.equal(
      batch?.map(({ previous }) => text(previous)),
      ['3', undefined],
    )
  },

  'compacting all history keeps the current state': async (store) => {
    for (let i = 0; i < 50; i++) await write(store, put(`/${i % 7}`, String(i)), i % 5 === 0 ? remove('/x') : put('/x'))
    const before = (await store.list(ALL)).items
    await store.compact(store.revision + 1_000n)
    assert.equal((await store.list(ALL)).items, before)
    assert.equal((await store.list(ALL, { at: store.revision })).items, before)
  },
}

export const RESTARTS: ContractTests = {
  'a restart keeps keys, revisions, history and the compaction point': async (_, { open, reopen }) => {
    if (reopen === undefined) return
    let store = await open()
    const first = await write(store, put('/a', '1'), put('/b', '1'))
    const second = await write(store, put('/a', '2'))
    const third = await write(store, remove('/b'))
    await store.compact(second)
    store = await reopen(store)
    assert.is(store.revision, third)
    assert.equal(await stateAt(store, second), ['/a=2', '/b=1'])
    assert.instance(await failure(store.get('/a', { at: first })), CompactedError)
    const fourth = await write(store, put('/c', '4'))
    assert.is(fourth, third + 1n)
    const events = (await collectEvents(store, { after: second, until: fourth })).flat()
    assert.equal(events.map(formatEvent), [`delete /b @${third}`, `put /c=4 @${fourth}`])
    assert.is(text(events[0]?.previous), '1')
    await store[Symbol.asyncDispose]()
  },
}
