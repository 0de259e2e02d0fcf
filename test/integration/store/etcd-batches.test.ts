// extended
/** Concurrent writes to several resources, which a server on etcd merges into shared transactions. */
import * as assert from 'uvu/assert'
import { WriteBatcher } from '../../../api-server/registry/write-batcher.ts'
import { openEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import { put, text } from '../../suites/store-backend.ts'
import { findLeader, startEtcdCluster } from '../../support/etcd/etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { watching } from './watching.ts'

const test = suiteOf('batched writes on etcd', { needs: ['etcd'] })
const KEYS = ['pods', 'events', 'endpoints'].flatMap((plural) => [`/r/core/${plural}/a/x`, `/r/core/${plural}/b/x`])

test('two servers that contend while leaders are killed commit exactly the acknowledged increments', async () => {
  const members = await startEtcdCluster(3)
  const endpoints = members.map(({ url }) => url)
  await using first = await openEtcdStore({ endpoints })
  await using second = await openEtcdStore({ endpoints: endpoints.toReversed() })
  const watch = watching(first, first.revision)
  const acknowledged: string[] = []
  let isStopped = false

  async function increment(batcher: WriteBatcher, key: string): Promise<void> {
    let count = 0
    let modified = 0n
    while (!isStopped) {
      const result = await batcher.txn({ compare: [{ key, modified }], operations: [put(key, String(count + 1))] })
      count = result.ok ? count + 1 : Number(text(result.current[0]))
      modified = result.ok ? result.revision : (result.current[0]?.modified ?? 0n)
      if (result.ok) acknowledged.push(`${key}=${count} @${modified}`)
    }
  }
  async function progress(): Promise<void> {
    const enough = acknowledged.length + 200
    await until(() => acknowledged.length >= enough, { what: 'writes', timeoutMs: 30_000 })
  }
  async function killLeaders(): Promise<void> {
    for (let round = 0; round < 3; round++) {
      await progress()
      const leader = await findLeader(members)
      await leader.crash()
      await progress()
      await leader.restart()
    }
    isStopped = true
  }
  try {
    const batchers = [new WriteBatcher(first), new WriteBatcher(second)]
    await Promise.all([killLeaders(), ...batchers.flatMap((batcher) => KEYS.map((key) => increment(batcher, key)))])
    const newest = await first.readRevision()
    await until(() => watch.seen.at(-1)?.kv.modified === newest, { what: 'all events' })
    await watch.stop()
  } finally {
    isStopped = true
    await Promise.all(members.map((member) => member.crash()))
  }
  const changes = watch.seen.map(({ kv }) => kv)
  assert.equal(changes.map((kv) => `${kv.key}=${text(kv)} @${kv.modified}`).sort(), acknowledged.sort())
  assert.is(new Set(changes.map((kv) => `${kv.key}=${text(kv)}`)).size, changes.length, 'an increment was lost')
  assert.ok(new Set(changes.map(({ modified }) => modified)).size < changes.length, 'no writes were merged')
  const resourceVersions = new Set(changes.map(({ key, modified }) => `${key.split('/')[3]} ${modified}`))
  assert.is(resourceVersions.size, changes.length, 'two changes of a resource share a revision')
})

test.run()
