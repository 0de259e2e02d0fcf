import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WriteBatcher } from '../../../../api-server/registry/write-batcher.ts'
import { openMemoryStore } from '../../../../api-server/store/memory.ts'
import {
  InvalidTransactionError,
  StoreFullError,
  type Transaction,
  UnknownOutcomeError,
} from '../../../../api-server/store/store.ts'
import { failure, put, remove, text, write } from '../../../suites/store-backend.ts'

const test = suite('write batcher')

const POD = '/r/core/pods/a/one'
const EVENT = '/r/core/events/a/one'

const absent = (key: string) => ({ key, modified: 0n })
const create = (key: string, value?: string): Transaction => ({ compare: [absent(key)], operations: [put(key, value)] })

/** Submits the transactions at once. Returns each one's revision, counted from 1. */
async function commit(...transactions: Transaction[]): Promise<(number | 'conflict')[]> {
  await using store = openMemoryStore()
  const before = store.revision
  const batcher = new WriteBatcher(store)
  const results = await Promise.all(transactions.map((transaction) => batcher.txn(transaction)))
  return results.map(({ ok, revision }) => (ok ? Number(revision - before) : 'conflict'))
}

test('only writes to different resources share a revision', async () => {
  const keys = [POD, '/r/core/pods/b/two', EVENT, '/r/core/events/a/two', '/r/core/pods/a/three']
  assert.equal(await commit(...keys.map((key) => create(key))), [1, 2, 1, 2, 3])
})

test('of two writes that exclude each other, one conflicts', async () => {
  const podUnlessEvent = { compare: [absent(EVENT)], operations: [put(POD)] }
  const eventUnlessPod = { compare: [absent(POD)], operations: [put(EVENT)] }
  assert.equal(await commit(podUnlessEvent, eventUnlessPod), [1, 'conflict'])
})

test('Secrets and large values are written alone, and a batch has a bounded number of keys', async () => {
  assert.equal(await commit(create('/r/core/secrets/a/one'), create(POD)), [1, 2])
  assert.equal(await commit(create(POD, 'x'.repeat(200_000)), create(EVENT)), [1, 2])
  const revisions = await commit(...Array.from({ length: 150 }, (_, i) => create(`/r/group/kind${i}/a/one`)))
  assert.equal([...new Set(revisions)], [1, 2, 3])
})

test('a conflict is reported only to its writer', async () => {
  await using store = openMemoryStore()
  await write(store, put(POD, 'first'))
  const batcher = new WriteBatcher(store)
  const [event, pod] = await Promise.all([batcher.txn(create(EVENT)), batcher.txn(create(POD))])
  assert.ok(event.ok)
  assert.equal(!pod.ok && pod.current.map(text), ['first'])
})

test('a delete succeeds beside a put that the store rejects', async () => {
  for (const error of [new StoreFullError(), new InvalidTransactionError()]) {
    const batcher = new WriteBatcher({
      async txn({ operations }) {
        if (operations.some((operation) => operation.do === 'put')) throw error
        return { ok: true, revision: 1n }
      },
    })
    const deleted = batcher.txn({ compare: [], operations: [remove(POD)] })
    assert.is(await failure(batcher.txn(create(EVENT))), error)
    assert.ok((await deleted).ok)
  }
})

test('an unknown outcome is reported to every writer, and nothing is sent again', async () => {
  const error = new UnknownOutcomeError('no response')
  let calls = 0
  const batcher = new WriteBatcher({
    async txn() {
      calls++
      throw error
    },
  })
  for (const found of await Promise.all([POD, EVENT].map((key) => failure(batcher.txn(create(key))))))
    assert.is(found, error)
  assert.is(calls, 1)
})

test.run()
