/** A real agent's metrics, scraped directly with a bearer token and through the API server. */
import { once } from 'node:events'
import { get } from 'node:https'
import { text } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ClusterRoleBinding, Machine } from '../../../crds/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { createRawClient } from '../../support/api/raw-api.ts'

const test = suite("an agent's metrics")
let fleet: ControlPlane
let api: ReturnType<typeof createRawClient>
let port: number | undefined
const tokens: Record<string, string> = { forged: 'a.b.c' }

test.before(async () => {
  fleet = await startControlPlane({ controllers: false })
  const { pki, url } = fleet
  api = createRawClient(Number(new URL(url).port), pki.caCertificate, await pki.adminCredentials())
  await fleet.startMachine('m1')
  port = (await fleet.admin.get(Machine, 'm1')).status?.agent?.port
  for (const [name, role] of Object.entries({ scraper: 'system:monitoring', viewer: 'view', root: 'cluster-admin' })) {
    const accounts = '/api/v1/namespaces/default/serviceaccounts'
    await api.request('POST', accounts, { body: { metadata: { name } } })
    tokens[name] = (await api.request('POST', `${accounts}/${name}/token`, { body: {} })).body.status.token
    const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: role }
    const subjects = [{ kind: 'ServiceAccount', name, namespace: 'default' }]
    await fleet.admin.create(ClusterRoleBinding, { metadata: { name }, roleRef, subjects })
  }
})
test.after(async () => {
  api.close()
  await fleet[Symbol.asyncDispose]()
})

async function scrape(path: string, who?: string): Promise<{ readonly code: number; readonly body: string }> {
  const headers = who ? { authorization: `Bearer ${tokens[who]}` } : {}
  const tls = { ca: fleet.pki.caCertificate, servername: 'machine-m1', agent: false }
  const [incoming] = await once(get({ ...tls, host: '127.0.0.1', port, path, headers }), 'response')
  return { code: incoming.statusCode, body: await text(incoming) }
}

const SERIES = {
  '/metrics': /^kubelet_node_name\{node="m1"\} 1$/m,
  '/metrics/resource': /^node_memory_working_set_bytes [1-9]\d* \d{13}$/m,
  '/metrics/cadvisor': /^container_cpu_usage_seconds_total\{container="",id="\/",.*cpu="total"\} [\d.]+$/m,
}

test('a token with get on nodes/metrics reads the metrics, as does the proxy', async () => {
  for (const [path, series] of Object.entries(SERIES)) {
    assert.match((await scrape(path, 'scraper')).body, series)
    assert.match((await api.request('GET', `/api/v1/nodes/m1/proxy${path}`)).text, series)
  }
})

test('other clients are refused, and no token grants access to logs or actions', async () => {
  const rows = [
    ['/metrics', undefined, 401],
    ['/metrics', 'forged', 401],
    ['/metrics', 'viewer', 403],
    ['/stats/summary', 'scraper', 403],
    ['/stats/summary', 'root', 200],
    ['/log?output=json', 'root', 403],
    ['/metrics/../log?output=json', 'root', 403],
  ] as const
  for (const [path, who, code] of rows) assert.is((await scrape(path, who)).code, code, `${who} ${path}`)
})

test.run()
