import { setImmediate as turn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createGroupCommit } from '../../../../api-server/store/embedded/group-commit.ts'
import { type Transaction, type TransactionResult, UnavailableError } from '../../../../api-server/store/store.ts'
import { failure, put } from '../../../suites/store-backend.ts'
import { until } from '../../../support/until.ts'

/** A disk that syncs only when the test allows it. */
function slowDisk() {
  const batches: string[][] = []
  const syncs: { resolve: () => void; reject: (error: Error) => void }[] = []
  async function commit(batch: readonly Transaction[]): Promise<readonly TransactionResult[]> {
    batches.push(batch.map(({ operations }) => operations[0]?.key ?? ''))
    await new Promise<void>((resolve, reject) => syncs.push({ resolve, reject }))
    return batch.map((_, i) => ({ ok: true, revision: BigInt(batches.length * 100 + i) }))
  }
  const waitForSyncs = (count: number) => until(() => syncs.length === count, { what: `${count} batches to begin` })
  return { batches, syncs, waitForSyncs, group: createGroupCommit(commit) }
}

const writing = (key: string): Transaction => ({ compare: [], operations: [put(key)] })

const test = suite('group commit')

test('transactions that arrive during a write form the next batch, in order', async () => {
  const { batches, syncs, waitForSyncs, group } = slowDisk()
  const first = group.submit(writing('/a'))
  await waitForSyncs(1)
  const rest = ['/b', '/c', '/d'].map((key) => group.submit(writing(key)))
  syncs[0]?.resolve()
  assert.is((await first).revision, 100n)
  await waitForSyncs(2)
  assert.equal(batches, [['/a'], ['/b', '/c', '/d']])
  syncs[1]?.resolve()
  assert.equal(
    (await Promise.all(rest)).map(({ revision }) => revision),
    [200n, 201n, 202n],
  )
})

test('a write is a single writer only if no other is in its batch or event loop iteration', async () => {
  const reported: [string, boolean][] = []
  const group = createGroupCommit(async (batch, isSoleWriter) => {
    reported.push([batch.map(({ operations }) => operations[0]?.key).join(), isSoleWriter])
    return batch.map(() => ({ ok: true, revision: 1n }))
  })
  await group.submit(writing('/a'))
  await group.submit(writing('/b'))
  await Promise.all([group.submit(writing('/c')), group.submit(writing('/d'))])
  await turn()
  await group.submit(writing('/e'))
  await turn()
  await group.submit(writing('/f'))
  assert.equal(reported, [
    ['/a', true],
    ['/b', false],
    ['/c,/d', false],
    ['/e', false],
    ['/f', true],
  ])
})

test('a failed write fails its whole batch, and the next batch proceeds', async () => {
  const { syncs, waitForSyncs, group } = slowDisk()
  const doomed = ['/a', '/b'].map((key) => failure(group.submit(writing(key))))
  await waitForSyncs(1)
  const next = group.submit(writing('/c'))
  const broken = new UnavailableError('full')
  syncs[0]?.reject(broken)
  assert.equal(await Promise.all(doomed), [broken, broken])
  await waitForSyncs(2)
  syncs[1]?.resolve()
  assert.is((await next).ok, true)
})

test('a transaction aborted while queued rejects immediately and is not written', async () => {
  const { batches, syncs, waitForSyncs, group } = slowDisk()
  const first = group.submit(writing('/a'))
  await waitForSyncs(1)
  const giveUp = new AbortController()
  const given = failure(group.submit(writing('/b'), giveUp.signal))
  const stayed = group.submit(writing('/c'), new AbortController().signal)
  giveUp.abort(new Error('too late'))
  assert.match(String(await given), 'too late')
  syncs[0]?.resolve()
  await first
  await waitForSyncs(2)
  assert.equal(batches[1], ['/c'])
  syncs[1]?.resolve()
  await stayed
})

test('a batch is bounded by its bytes', async () => {
  const { batches, syncs, waitForSyncs, group } = slowDisk()
  const big = (key: string): Transaction => ({
    compare: [],
    operations: [{ do: 'put', key, value: new Uint8Array(5 * 1024 * 1024) }],
  })
  const writes = ['/a', '/b', '/c'].map((key) => group.submit(big(key)))
  for (let i = 0; i < 3; i++) {
    await waitForSyncs(i + 1)
    syncs[i]?.resolve()
  }
  await Promise.all(writes)
  assert.equal(batches, [['/a'], ['/b'], ['/c']])
})

test('closing completes queued transactions and rejects later ones', async () => {
  const { syncs, waitForSyncs, group } = slowDisk()
  const write = group.submit(writing('/a'))
  const closed = group.close()
  assert.instance(await failure(group.submit(writing('/b'))), UnavailableError)
  await waitForSyncs(1)
  syncs[0]?.resolve()
  await closed
  assert.is((await write).ok, true)
})

test.run()
