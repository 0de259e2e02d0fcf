/** Thousands of random requests, with a fixed seed so that failures are reproducible. */
import * as fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type ApiResponse, LEASES, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { APPLY, CONFIG_MAPS, PROTOBUF, THERE } from '../bad-requests/fixtures.ts'
import { json, mutatedProtobuf, patch, path, request, selector, token } from '../random/arbitraries.ts'

const test = suite<{ api: TestServer; builtIns: string }>('random input')
const MAP = `${CONFIG_MAPS}/map`

/** Run counts, and time limits for a busy host. */
const LIMITS = { seed: 10, endOnFailure: true, interruptAfterTimeLimit: 3_000 } as const

test.before(async (context) => {
  context.builtIns = builtIns()
  context.api = await startTestServer()
  const { request } = context.api
  await request('POST', UNITS, { body: unitBody('there.service') })
  await request('POST', UNITS, { body: unitBody('web@.service', { replicas: 2 }) })
  await request('POST', LEASES, { body: { metadata: { name: 'lease' } } })
  await request('POST', CONFIG_MAPS, { body: { metadata: { name: 'map', labels: { x: 'y' } }, data: { a: '1' } } })
})

test.after(async ({ api }) => api[Symbol.asyncDispose]())

/** Snapshots the built-in prototypes. The server runs in this process, so prototype pollution shows here. */
function builtIns(): string {
  return [Object, Array, String, Function, Map, Buffer].map((one) => Reflect.ownKeys(one.prototype).map(String)).join()
}

function checkResponse({ code, text, body }: ApiResponse, what: string, method = 'GET'): void {
  const summary = `${what} → ${code} ${text.slice(0, 300)}`
  assert.ok((code >= 200 && code < 500) || code === 504, summary)
  assert.not.match(text, /\\n {4}at /)
  if (code < 400 || method === 'HEAD') return
  assert.is(body?.kind, 'Status', summary)
  assert.equal([body.status, body.code], ['Failure', code], summary)
  assert.ok(body.message !== '' && body.reason !== '', summary)
}

async function all<T>(
  arbitrary: fc.Arbitrary<T>,
  runs: number,
  check: (value: T) => Promise<void>,
  limits: object = LIMITS,
): Promise<void> {
  let count = 0
  const counted = async (value: T) => {
    count++
    await check(value)
  }
  await fc.assert(fc.asyncProperty(arbitrary, counted), { ...limits, numRuns: runs })
  assert.ok(count > 0)
  if (process.env.TEST_LOG) console.log(`${count} cases`)
}

/** The server waits for a future resourceVersion, which would take too long here. */
const FUTURE = /resourceVersion=[1-9]\d*/

test('no request ends in a 500, a crash or a stack trace', ({ api }) =>
  all(request, 2_500, async ({ method, path, query, type, body, as }) => {
    const url = `${path}?${new URLSearchParams([...query, ['dryRun', 'All']])}`.replace(FUTURE, 'resourceVersion=1')
    const headers = { accept: `application/json${as}` }
    const response = await api.request(method, url, { type, headers, ...(method.startsWith('P') && { body }) })
    checkResponse(response, `${method} ${url} ${body}`, method)
  }))

test('a patch that fails at any step leaves the object unchanged', async ({ api }) => {
  let refused = 0
  // No time limit, because the number of refusals depends on the number of runs.
  const { interruptAfterTimeLimit: _, ...limits } = LIMITS
  await all(
    patch,
    700,
    async ([type, body]) => {
      const before = await api.request('GET', MAP)
      const query = `fieldManager=fuzz${type === APPLY ? '&force=true' : ''}`
      const response = await api.request('PATCH', `${MAP}?${query}`, { type, body })
      checkResponse(response, `${type} ${JSON.stringify(body)}`)
      if (response.code < 400) return
      refused++
      assert.is((await api.request('GET', MAP)).text, before.text, `after ${type} ${JSON.stringify(body)}`)
    },
    limits,
  )
  assert.ok(refused > 50, `${refused} refused`)
})

test('corrupted protobuf is decoded or rejected', ({ api }) =>
  all(mutatedProtobuf, 1_000, async (body) => {
    checkResponse(
      await api.request('POST', `${CONFIG_MAPS}?dryRun=All`, { type: PROTOBUF, body }),
      body.toString('base64'),
    )
  }))

test('arbitrary bytes are rejected as JSON and as YAML', ({ api }) =>
  all(
    fc.tuple(fc.uint8Array({ maxLength: 80 }), fc.constantFrom('application/json', 'application/yaml')),
    800,
    async ([bytes, type]) => {
      const body = Buffer.from(bytes)
      checkResponse(
        await api.request('POST', `${UNITS}?dryRun=All`, { type, body }),
        `${type} ${body.toString('base64')}`,
      )
    },
  ))

test('arbitrary continue tokens are accepted or rejected without a server error', ({ api }) =>
  all(token, 800, async (text) => {
    checkResponse(await api.request('GET', `${UNITS}?${new URLSearchParams({ limit: '1', continue: text })}`), text)
  }))

test('arbitrary selectors are parsed or rejected', ({ api }) =>
  all(fc.tuple(selector, fc.constantFrom('labelSelector', 'fieldSelector')), 1_000, async ([text, parameter]) => {
    checkResponse(
      await api.request('GET', `${UNITS}?${new URLSearchParams([[parameter, text]])}`),
      `${parameter} ${text}`,
    )
  }))

test('arbitrary paths cause no server error', ({ api }) =>
  all(fc.tuple(path, fc.constantFrom('GET', 'POST', 'DELETE', 'PATCH')), 1_000, async ([text, method]) => {
    const response = await api.request(method, text, { ...(method !== 'GET' && { body: {} }) })
    if (response.headers['content-type']?.startsWith('application/json')) checkResponse(response, `${method} ${text}`)
    else assert.ok(response.code < 500, `${method} ${text} → ${response.code}`)
  }))

test('arbitrary values in any field are stored unchanged or rejected', ({ api }) =>
  all(json, 800, async (value) => {
    const body = { metadata: { name: 'any.service', annotations: value }, spec: value, status: value }
    checkResponse(await api.request('POST', `${UNITS}?dryRun=All`, { body }), JSON.stringify(value))
  }))

test('afterward no prototype is polluted and the server still responds', async ({ api, builtIns: before }) => {
  assert.is(builtIns(), before)
  assert.is((await api.request('GET', THERE)).code, 200)
})

test.run()
