/** The values that user action Events quote require `get` on the changed object, on every path that returns an Event. */
import { once } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { WebSocket } from 'ws'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { bindRole, type Caller, type Json, RBAC } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'

const test = suite('values in user action Events')
const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'
const CORE = '/api/v1/namespaces/default/events'
const EVENT_APIS = [CORE, '/apis/events.k8s.io/v1/namespaces/default/events']
const MERGE = 'application/merge-patch+json'
const acceptAs = (form: string) => `application/json;as=${form};g=meta.k8s.io;v=v1`
let api: TestServer
/** May do anything with Events, and get only the ConfigMap `open`. */
let reader: Caller

test.before(async () => {
  api = await startTestServer()
  reader = api.caller(await api.pki.issueClient({ commonName: 'reader' }))
  const rules = [
    { apiGroups: ['', 'events.k8s.io'], resources: ['events'], verbs: ['*'] },
    { apiGroups: [''], resources: ['configmaps'], resourceNames: ['open'], verbs: ['get'] },
  ]
  await api.request('POST', `${RBAC}/clusterroles`, { body: { metadata: { name: 'events' }, rules } })
  await bindRole(api, 'events', 'events', 'reader')
  await until(async () => (await api.request('GET', CORE, { as: reader })).code === 200, { what: 'the role applies' })
})
test.after(async () => api[Symbol.asyncDispose]())

const editsOf = (name: string) => `fieldSelector=involvedObject.name=${name},reason=Edited`

/** Edits a short and a long value, and returns the name of the Event. */
async function edit(name: string): Promise<string> {
  const data = (age: string) => ({ short: `${age}-hunter2`, long: `line\n${age}-hunter2\n` })
  await api.request('POST', CONFIG_MAPS, { body: { metadata: { name }, data: data('old') } })
  await api.request('PATCH', `${CONFIG_MAPS}/${name}`, { type: MERGE, body: { data: data('new') } })
  const find = async () => (await api.request('GET', `${CORE}?${editsOf(name)}`)).body.items[0]?.metadata.name
  return until(find, { what: 'the Event' })
}

function assertRedacted(text: string, event: string, what: string): void {
  assert.match(text, event, what)
  assert.not.match(text, 'hunter2', what)
}

test('get, list and watch hide the values in every format of both APIs', async () => {
  const event = await edit('read')
  const accepts = ['application/json', acceptAs('Table'), acceptAs('PartialObjectMetadata')]
  const paths = EVENT_APIS.flatMap((base) => [`${base}/${event}?`, `${base}?`, `${base}?watch=1&timeoutSeconds=1&`])
  const check = async (path: string, accept: string) => {
    const url = `${path}includeObject=Object`
    assert.match((await api.request('GET', url, { headers: { accept } })).text, 'hunter2', `admin: ${url} ${accept}`)
    assertRedacted((await api.request('GET', url, { as: reader, headers: { accept } })).text, event, `${url} ${accept}`)
  }
  await Promise.all(paths.flatMap((path) => accepts.map((accept) => check(path, accept))))
  assert.is((await api.request('GET', `${CORE}/${event}`, { as: reader })).body.message, 'admin edited it')
})

test('concurrent watchers each get their own version of a new Event', async () => {
  const watch = async ({ tls: { ca, cert, key } }: Caller) => {
    const socket = new WebSocket(`wss://127.0.0.1:${api.port}${CORE}?watch=1&${editsOf('live')}`, { ca, cert, key })
    const first = once(socket, 'message').finally(() => socket.terminate())
    await once(socket, 'open')
    return { first }
  }
  const watchers = [await watch(api.adminCaller), await watch(reader), await watch(api.adminCaller)]
  await edit('live')
  const messages = await Promise.all(watchers.map(({ first }) => first))
  assert.equal(
    messages.map(([data]) => String(data).includes('hunter2')),
    [true, false, true],
  )
})

test('a reader who may get the object sees the values', async () => {
  const { body } = await api.request('GET', `${CORE}/${await edit('open')}`, { as: reader })
  assert.is(body.message, 'admin edited it: data.short old-hunter2 → new-hunter2, data.long')
  assert.is(body.metadata.annotations['flotilla.dev/diff'], '-old-hunter2\n+new-hunter2')
})

test('writing an Event does not reveal its values', async () => {
  const event = await edit('written')
  for (const base of EVENT_APIS) {
    const body = { metadata: { annotations: { 'flotilla.dev/user': null } } }
    assert.is((await api.request('PATCH', `${base}/${event}`, { as: reader, type: MERGE, body })).code, 403)
    assertRedacted(
      (await api.request('DELETE', `${base}?dryRun=All&fieldSelector=metadata.name=${event}`, { as: reader })).text,
      event,
      base,
    )
  }
  await api.request('PATCH', `${CORE}/${event}`, {
    type: MERGE,
    body: { metadata: { finalizers: ['example.com/keep'] } },
  })
  assertRedacted((await api.request('DELETE', `${CORE}/${event}`, { as: reader })).text, event, 'delete')
})

test('a stored Event about a kind that no longer exists is redacted, and found under both source names', async () => {
  const body = {
    metadata: { name: 'stored', annotations: { 'flotilla.dev/user': 'bob' } },
    involvedObject: { apiVersion: 'example.com/v1', kind: 'Login', namespace: 'default', name: 'open' },
    source: { component: 'people' },
    reason: 'Stored',
    message: 'bob edited it: spec.password a, b it: c → hunter2',
  }
  await api.request('POST', CORE, { body })
  for (const source of ['people', 'user-actions']) {
    const { items } = (await api.request('GET', `${CORE}?fieldSelector=source=${source},reason=Stored`, { as: reader }))
      .body
    assert.equal(
      items.map(({ message }: Json) => message),
      ['bob edited it'],
    )
  }
})

test.run()
