import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { memberOf, serveMembers } from '../../../../../api-server/legacy/etcd-v2/members.ts'
import { createBodyReader } from '../../../../../api-server/legacy/etcd-v2/request.ts'

const test = suite('/v2/members')
const member = memberOf('a', 'c1', () => ['http://127.0.0.1:4001'])
const deps = { member, clusterId: 'c1', bodies: createBodyReader() }
const server = createServer((request, response) => serveMembers(deps, { request, response }, request.url ?? ''))

test.before(async () => {
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
})
test.after(() => {
  server.close()
  server.closeAllConnections()
})

async function query(method: string, path: string, body: string, type = 'application/json') {
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`
  const response = await fetch(url, { method, body, headers: { 'Content-Type': type } })
  const { message } = (await response.json()) as { message: string }
  return [response.status, message] as const
}

const NOT_HERE = 'members cannot be changed through this API; add or remove Flotilla servers instead'
const GOOD = '{"peerURLs":["http://10.0.0.2:2380"]}'

test('invalid JSON is a bad request', async () => {
  for (const method of ['POST', 'PUT'])
    for (const body of [
      '',
      '{',
      'name=a',
      `${GOOD} and more`,
      '[]',
      '{"peerURLs":"http://h:1"}',
      '{"peerURLs":[1]}',
      '{"é',
    ])
      assert.is(
        (await query(method, method === 'PUT' ? '/v2/members/12' : '/v2/members', body))[0],
        400,
        `${method} ${body}`,
      )
})

/** Request bodies with etcd's error messages. */
const BAD_URLS: Readonly<Record<string, string>> = {
  '{}': 'no valid URLs given',
  null: 'no valid URLs given',
  '{"peerURLs":[]}': 'no valid URLs given',
  '{"peerURLs":["h:2380"]}': 'URL scheme must be http, https, unix, or unixs: h:2380',
  '{"peerURLs":["http://h"]}': 'URL address does not have the form "host:port": http://h',
  '{"peerURLs":["http://h:2380/é"]}': 'URL must not contain a path: http://h:2380/é',
}

test('a member with missing or invalid URLs is a bad request', async () => {
  for (const [body, message] of Object.entries(BAD_URLS))
    assert.equal(await query('POST', '/v2/members', body), [400, message])
})

test("the ID, content type, body and member are checked in etcd's order", async () => {
  const refused = 'Bad Content-Type text/plain, accept application/json'
  assert.equal(await query('POST', '/v2/members', '{', 'text/plain; charset=utf-8'), [415, refused])
  assert.equal(await query('PUT', '/v2/members/12', GOOD), [404, 'No such member: 12'])
  assert.equal(await query('PUT', '/v2/members/zz', '{', 'text/plain'), [404, 'No such member: zz'])
})

test('a valid membership change is rejected with an explanation', async () => {
  for (const body of [GOOD, '{"PEERURLS":[" http://[::1]:2380 "]}'])
    assert.equal(await query('POST', '/v2/members', body), [403, NOT_HERE])
  assert.equal(await query('PUT', `/v2/members/${member.id}`, GOOD), [403, NOT_HERE])
  assert.equal(await query('DELETE', `/v2/members/${member.id}`, ''), [403, NOT_HERE])
})

test.run()
