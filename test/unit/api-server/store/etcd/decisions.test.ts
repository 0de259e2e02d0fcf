/** The etcd backend's pure logic: retries, error classification and key layout. */
import { Metadata, type ServiceError, status } from '@grpc/grpc-js'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Endpoints } from '../../../../../api-server/store/etcd/endpoints.ts'
import { classifyError, toStoreError } from '../../../../../api-server/store/etcd/errors.ts'
import { createLayout, decodeHead, encodeHead, revisionMapping } from '../../../../../api-server/store/etcd/layout.ts'
import { methodOf } from '../../../../../api-server/store/etcd/protocol.ts'
import { checkRevisionNotRegressed, coalesceReads } from '../../../../../api-server/store/etcd/reads.ts'
import { alwaysWrites, isSafeToRetry, mayCommitLater } from '../../../../../api-server/store/etcd/txn.ts'
import { InvalidTransactionError, type Transaction, UnavailableError } from '../../../../../api-server/store/store.ts'
import { failure, put, remove } from '../../../../suites/store-backend.ts'

const test = suite('etcd store: decisions')

const absent = { key: '/a', modified: 0n }
const present = { key: '/a', modified: 7n }

const TRANSACTIONS: Readonly<Record<string, readonly [Transaction, twice: boolean, writes: boolean]>> = {
  'a put without a compare': [{ compare: [], operations: [put('/a')] }, false, true],
  'a create': [{ compare: [absent], operations: [put('/a')] }, true, true],
  'an update': [{ compare: [present], operations: [put('/a')] }, true, true],
  'a guarded delete': [{ compare: [present], operations: [remove('/a')] }, true, true],
  'a delete without a compare': [{ compare: [], operations: [remove('/a')] }, false, false],
  'a delete of a key that must be absent': [{ compare: [absent], operations: [remove('/a')] }, false, false],
  'a put guarded by another key': [{ compare: [present], operations: [put('/b')] }, false, true],
  'two puts, one of them guarded': [{ compare: [present], operations: [put('/b'), put('/a')] }, true, true],
  nothing: [{ compare: [present], operations: [] }, false, false],
}

test('a transaction is retried only if committing it invalidates its own compares', () => {
  for (const [what, [transaction, twice]] of Object.entries(TRANSACTIONS))
    assert.is(isSafeToRetry(transaction), twice, what)
})

test('only a transaction that always writes updates the head key', () => {
  for (const [what, [transaction, , writes]] of Object.entries(TRANSACTIONS))
    assert.is(alwaysWrites(transaction), writes, what)
})

test('a failed retry of several writes is final only if a compared revision is outdated', () => {
  const at = (modified: bigint) => ({ key: '/a', value: new Uint8Array(), created: 1n, modified })
  const updateAndCreate = { compare: [present, { key: '/b', modified: 0n }], operations: [put('/a'), put('/b')] }
  assert.ok(mayCommitLater(updateAndCreate, [at(7n), at(8n)]))
  assert.not.ok(mayCommitLater(updateAndCreate, [at(9n), at(8n)]))
  assert.not.ok(mayCommitLater(updateAndCreate, [undefined, undefined]))
  assert.not.ok(mayCommitLater({ compare: [absent], operations: [put('/a')] }, [at(8n)]))
})

function etcdError(code: status, details: string): ServiceError {
  return Object.assign(new Error(details), { code, details, metadata: new Metadata() })
}

const FATES: readonly (readonly [status, string, string])[] = [
  [status.UNAVAILABLE, 'etcdserver: no leader', 'not tried'],
  [status.UNAVAILABLE, 'etcdserver: rpc not supported for learner', 'not tried'],
  [status.RESOURCE_EXHAUSTED, 'etcdserver: too many requests', 'not tried'],
  [status.UNAVAILABLE, 'No connection established. Last error: connect ECONNREFUSED', 'not tried'],
  [status.UNAVAILABLE, 'etcdserver: request timed out', 'unknown'],
  [status.UNAVAILABLE, 'etcdserver: leader changed', 'unknown'],
  [status.UNAVAILABLE, 'Connection dropped', 'unknown'],
  [status.DEADLINE_EXCEEDED, 'Deadline exceeded', 'unknown'],
  [status.CANCELLED, 'Call cancelled', 'unknown'],
  [status.INTERNAL, 'Received RST_STREAM with code 2', 'unknown'],
  [status.UNAVAILABLE, 'etcdserver: request timed out, possibly due to previous leader failure', 'unknown'],
  [status.UNAVAILABLE, 'etcdserver: server stopped', 'unknown'],
  [status.UNKNOWN, 'raft proposal dropped', 'not tried'],
  [status.RESOURCE_EXHAUSTED, 'Bandwidth exhausted or memory limit exceeded', 'unknown'],
  [status.RESOURCE_EXHAUSTED, 'grpc: received message larger than max (3145800 vs. 2097152)', 'refused'],
  [status.RESOURCE_EXHAUSTED, 'etcdserver: mvcc: database space exceeded', 'decided'],
  [status.INVALID_ARGUMENT, 'etcdserver: request is too large', 'refused'],
  [status.UNAUTHENTICATED, 'etcdserver: invalid auth token', 'refused'],
]

test('definite failures are distinguished from unknown outcomes', () => {
  for (const [code, details, fate] of FATES) assert.is(classifyError(etcdError(code, details)), fate, details)
})

test('a rejection names the next step', () => {
  const parsed = (details: string) => toStoreError(etcdError(status.RESOURCE_EXHAUSTED, details))
  assert.instance(parsed('etcdserver: request is too large'), InvalidTransactionError)
  assert.instance(parsed('grpc: received message larger than max (3 vs. 2)'), InvalidTransactionError)
  assert.match(parsed('etcdserver: mvcc: database space exceeded').message, /out of space: .*defrag/)
  assert.match(parsed('etcdserver: user name is empty').message, 'check its certificate')
  assert.instance(parsed('etcdserver: corrupt cluster'), UnavailableError)
})

test('data keys round-trip under the prefix, and metadata keys are hidden', () => {
  const layout = createLayout('/flotilla')
  for (const key of ['/r/core/configmaps/default/a', '/é', '/\u{1f600}', 'x'])
    assert.is(layout.logical(layout.physical(key)), key)
  for (const own of [layout.head, layout.format, layout.offset, layout.restoring]) {
    assert.is(layout.logical(own), undefined)
    assert.ok(Buffer.compare(own, layout.all.key) >= 0 && Buffer.compare(own, layout.all.range_end) < 0)
    assert.ok(Buffer.compare(own, layout.data.key) < 0 || Buffer.compare(own, layout.data.range_end) >= 0)
  }
  for (const bad of ['', 'flotilla', '/flotilla/', '/a//b', '/a b'])
    assert.throws(() => createLayout(bad), /not a valid prefix/)
})

test('revisions are shifted by the offset, and earlier ones have no etcd revision', () => {
  const revisions = revisionMapping(100n)
  assert.is(revisions.toStore('7'), 107n)
  assert.equal([revisions.toEtcd(107n), revisions.toEtcd(100n), revisions.toEtcd(3n)], [7n, 0n, 0n])
  assert.equal(decodeHead(encodeHead({ timeMs: 12, id: 'w.3' })), { timeMs: 12, id: 'w.3' })
})

test('callers that arrive during a revision read share the next read', async () => {
  const responses: ((revision: bigint) => void)[] = []
  const read = coalesceReads(() => new Promise<bigint>((resolve) => responses.push(resolve)))
  const first = read()
  await null
  const [second, third] = [read(), read()]
  responses[0]?.(1n)
  assert.is(await first, 1n)
  await new Promise((resolve) => setImmediate(resolve))
  assert.is(responses.length, 2)
  responses[1]?.(2n)
  assert.equal(await Promise.all([second, third]), [2n, 2n])
})

test('a failed revision read is not cached', async () => {
  let requestCount = 0
  const read = coalesceReads(async () => {
    requestCount += 1
    if (requestCount === 1) throw new Error('lost')
    return requestCount
  })
  const both = [read(), read()]
  for (const each of both) assert.match(String(await failure(each)), 'lost')
  assert.is(await read(), 2)
  assert.throws(() => checkRevisionNotRegressed(4n, 5n), /restored from a backup or wiped/)
})

test('responses from another etcd cluster are rejected', () => {
  const endpoints = new Endpoints({ urls: ['http://127.0.0.1:1', 'http://127.0.0.1:2'] })
  const respond = (cluster_id: string) => ({ header: { cluster_id, revision: '1' } })
  endpoints.check(endpoints.current, respond('14841639068965178418'))
  endpoints.check(endpoints.current, respond('14841639068965178418'))
  assert.throws(() => endpoints.check(endpoints.current, respond('14841639068965178419')), /another etcd cluster/)
  endpoints.close()
})

test('an invalid endpoint URL is rejected', () => {
  for (const url of ['10.0.0.1:2379', 'https://a b:1', 'https://a', 'ftp://a:1', 'https://a:1/x'])
    assert.throws(() => new Endpoints({ urls: [url] }), /use http\(s\):\/\/HOST:PORT/, url)
  assert.throws(() => new Endpoints({ urls: [] }), /no etcd endpoint/)
})

test('64-bit integers and etcd field names are preserved', () => {
  const { requestSerialize, requestDeserialize } = methodOf('KV.Range')
  const request = { key: Buffer.from('a'), range_end: Buffer.from('b'), revision: '9223372036854775807' }
  const back = requestDeserialize(requestSerialize(request)) as typeof request
  assert.equal([back.range_end.toString(), back.revision], ['b', '9223372036854775807'])
  const { responseSerialize, responseDeserialize } = methodOf('Cluster.MemberList')
  const member = { ID: '18446744073709551615', peerURLs: ['http://a'] }
  const response = responseDeserialize(responseSerialize({ members: [member] })) as { members: (typeof member)[] }
  assert.is(response.members[0]?.ID, '18446744073709551615')
})

test.run()
