/** Every bad request gets the exact Kubernetes Status, stores nothing and leaves the server running. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import type { ApiResponse, Caller } from '../../support/api/raw-api.ts'
import { prepare, THERE } from '../bad-requests/fixtures.ts'
import { BAD_REQUESTS } from '../bad-requests/index.ts'
import type { ExpectedStatus, Row, Who } from '../bad-requests/row.ts'

const FEWEST_ROWS = 220

const test = suite<{ api: TestServer; callers: Readonly<Record<Who, Caller>> }>('bad requests')

test.before(async (context) => {
  context.api = await startTestServer()
  context.callers = await prepare(context.api)
})

test.after(async ({ api }) => api[Symbol.asyncDispose]())

function checkRefusal({ code, headers, body, text }: ApiResponse, { message, ...expected }: ExpectedStatus): void {
  assert.is(code, expected.code, text.slice(0, 1_000))
  const { message: output, ...status } = body
  if (message instanceof RegExp) assert.match(output, message)
  else assert.is(output, message)
  assert.equal(status, { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Failure', ...expected })
  assert.is(headers['cache-control'], 'no-cache, private')
  assert.match(headers['content-type'] ?? '', /^application\/json/)
  assert.not.match(text, /\\n {4}at |\.ts:\d|node_modules/, 'no stack trace')
  assert.ok(text.length < 60_000, 'an answer that can be read')
}

async function isRefused(
  api: TestServer,
  as: Caller,
  { request, refused, title: _title, ...rest }: Row,
): Promise<void> {
  const [method = '', path = ''] = request.split(/ (.*)/s)
  const before = api.registry.store.revision
  checkRefusal(await api.request(method, path, { ...rest, as }), refused)
  assert.is(api.registry.store.revision, before, 'nothing is stored')
}

const all = Object.entries(BAD_REQUESTS)
for (const [concern, rows] of all)
  for (const row of rows)
    test(`${concern}: ${row.title} → ${row.refused.code}`, ({ api, callers }) =>
      isRefused(api, callers[row.as ?? 'admin'], row))

test('the table of bad requests has the expected size and no duplicates', async ({ api }) => {
  const rows = all.flatMap(([concern, list]) => list.map(({ title }) => `${concern}: ${title}`))
  assert.ok(rows.length >= FEWEST_ROWS, `${rows.length} rows`)
  assert.is(new Set(rows).size, rows.length)
  assert.is((await api.request('GET', THERE)).code, 200, 'the server goes on')
})

test.run()
