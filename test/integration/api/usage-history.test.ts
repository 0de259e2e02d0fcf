/** The usage history API of a server whose only machine is lost. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { UsageHistory } from '../../../api-server/usage/history.ts'
import { USAGE_DIRECTORY } from '../../../api-server/usage/index.ts'
import { BLOCKS_PATH } from '../../../api-server/usage/peers.ts'
import { type Api, openApi } from '../../../bin/cli/client/api.ts'
import type { UsageSummary } from '../../../bin/cli/status/usage-summary.ts'
import { Machine, Namespace, RoleBinding } from '../../../crds/index.ts'
import type { ApiError } from '../../../lib/client/api-error.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import type { LoadSeries } from '../../../lib/domain/agent-api/stats-history.ts'
import { USAGE_PATH, type UsageReport } from '../../../lib/domain/usage/api.ts'
import { HOUR_MS, hourOf, LATENCY_BOUNDS_S } from '../../../lib/domain/usage/points.ts'
import { UsageStore } from '../../../lib/domain/usage/store.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { log } from '../../support/log.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('usage history API')
/** More than fit into a report of a week in one-minute steps. */
const EARLY_INGRESSES = 20
let server: TestServer
let admin: Api
let tenant: Api
let tenantConfig: string

test.before(async () => {
  server = await startTestServer()
  const shop = await server.admin.create(Namespace, { metadata: { name: 'shop' } })
  const other = await server.admin.create(Namespace, { metadata: { name: 'other' } })
  await server.admin.create(Machine, { metadata: { name: 'm1' } })
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'view' }
  const subjects = [{ apiGroup: roleRef.apiGroup, kind: 'User', name: 'viewer' }]
  await server.admin.create(RoleBinding, { metadata: { name: 'viewer', namespace: 'shop' }, roleRef, subjects })
  const store = new UsageStore(join(server.dataDir, USAGE_DIRECTORY), log)
  const lastMs = Math.floor(Date.now() / HOUR_MS) * HOUR_MS - 1
  for (const bucket of [0, 1]) {
    const latency = LATENCY_BOUNDS_S.map((_, index) => (index === bucket ? 10 : 0))
    const points = Array.from({ length: EARLY_INGRESSES }, (_, index) => {
      const subject = { kind: 'Ingress', name: `site-${index}`, namespaceUid: shop.metadata.uid }
      return { subject, requests: 10, errors: 0, latency }
    })
    await store.record('m1', lastMs - (9 - bucket) * HOUR_MS, points)
  }
  await store.record('m1', lastMs, [
    { subject: { kind: 'Machine', name: 'm1' }, cpu: 2 },
    { subject: { kind: 'Deployment', name: 'web', namespaceUid: shop.metadata.uid }, cpu: 1 },
    { subject: { kind: 'Deployment', name: 'old', namespaceUid: 'an-earlier-shop' }, cpu: 1 },
    { subject: { kind: 'Deployment', name: 'hidden', namespaceUid: other.metadata.uid }, cpu: 1 },
  ])
  await store.save()
  admin = openApi({ kubeconfig: server.kubeconfig }, {})
  const { url, pki } = server
  const kubeconfig = join(tempDir(), 'kubeconfig')
  const pair = await pki.issueClient({ commonName: 'viewer' })
  writeFileSync(
    kubeconfig,
    renderKubeconfig({ server: url, user: 'viewer', caCertificate: pki.caCertificate, ...pair }),
  )
  tenantConfig = kubeconfig
  tenant = openApi({ kubeconfig }, {})
})
test.after(async () => {
  await Promise.all([admin.close(), tenant.close()])
  await server[Symbol.asyncDispose]()
})

/** The names of the subjects of the last three hours, or the status code of the refusal. */
function namesOf(api: Api, query: string): Promise<string[] | number> {
  const since = new Date(Date.now() - 3 * HOUR_MS).toISOString()
  return api.request('GET', `${USAGE_PATH}?since=${since}&${query}`).then(
    ({ value }) => (value as UsageReport).subjects.map(({ object }) => object.name),
    (error: ApiError) => error.code,
  )
}

test('a tenant sees neither another namespace nor an earlier one with the same name', async () => {
  await until(async () => (await namesOf(tenant, 'namespace=shop')) !== 403, { what: 'the role' })
  assert.equal(await namesOf(tenant, 'namespace=shop'), ['web'])
  for (const query of ['', 'namespace=other', 'kind=Deployment', 'kind=Machine', 'kind=Machine&namespace=shop'])
    assert.is(await namesOf(tenant, query), 403, query)
  assert.is(await tenant.request('GET', BLOCKS_PATH).catch((error: ApiError) => error.code), 403)
})

test('a query selects by namespace, kind and whole name', async () => {
  assert.equal(await namesOf(admin, ''), ['m1', 'hidden', 'web'])
  assert.equal(await namesOf(admin, 'kind=Deployment'), ['hidden', 'web'])
  assert.equal(await namesOf(admin, 'kind=Deployment&namespace=shop&name=we'), [])
  assert.equal(await namesOf(admin, 'namespace=none'), [])
})

async function top(line: string, kubeconfig: string): Promise<UsageSummary[]> {
  const { code, stdout, stderr } = await runCommand(['top', ...line.split(' '), '-o', 'json'], { kubeconfig })
  assert.is(code, 0, stderr)
  return JSON.parse(stdout)
}

test("top --since shows the fleet to an administrator, and only a tenant's namespace to the tenant", async () => {
  assert.match((await runCommand(['top', '--since', '3h'], server)).stdout, /^m1 .* 2000m/m)
  for (const words of [['top'], ['top', '--since', '3h']])
    assert.match((await runCommand(words, { kubeconfig: tenantConfig })).stderr, '"flotilla top deployments"')
  const namesIn = (rows: readonly UsageSummary[]): string[] => rows.map(({ name }) => name)
  assert.equal(namesIn(await top('pods -A --since 3h', server.kubeconfig)), ['hidden', 'web'])
  for (const subject of ['pods', 'deployment/web'])
    assert.equal(namesIn(await top(`${subject} -n shop --since 3h`, tenantConfig)), ['web'])
  for (const words of [['machines'], ['pods', '-A'], ['deployment/other/hidden']]) {
    const { code, stdout, stderr } = await runCommand(['top', ...words, '--since', '3h'], { kubeconfig: tenantConfig })
    assert.equal([code, stdout], [1, ''])
    assert.match(stderr, 'requires permission')
  }
})

test('top --since lists all objects that ended early, with the percentiles of the whole period', async () => {
  const rows = await top('ingresses -n shop --since 7d', tenantConfig)
  assert.is(rows.length, EARLY_INGRESSES)
  assert.equal([rows[0]?.requests?.total, rows[0]?.latencyP50], [20, LATENCY_BOUNDS_S[0]])
})

test('an invalid query is rejected', async () => {
  for (const query of ['points=0', 'until=yesterday', 'until=2019-01-01T00:00:00Z'])
    assert.is(await namesOf(admin, query), 400, query)
})

test("the history subresource has a lost machine's last minutes", async () => {
  const { value } = await admin.request('GET', '/apis/metrics.k8s.io/v1beta1/nodes/m1/history')
  assert.is((value as LoadSeries).series.cpu?.at(-1), 2)
})

test('a report names the machines that are lost, not yet copied or without a history', async () => {
  const nowMs = Date.now() + 3 * HOUR_MS
  const lostMs = nowMs - HOUR_MS
  let clockMs = lostMs
  const store = new UsageStore(tempDir(), log, () => clockMs)
  for (const name of ['lost', 'healthy', 'legacy', 'uncopied']) {
    await server.admin.create(Machine, { metadata: { name } })
    const status = { agent: { address: '127.0.0.1', port: server.port } }
    await server.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status } })
    if (name !== 'legacy') await store.record(name, clockMs, [{ subject: { kind: 'Machine', name }, cpu: 1 }])
    clockMs = nowMs
  }
  const history = new UsageHistory(server.registry, store, new Map([['uncopied', [hourOf(lostMs)]]]))
  const since = new Date(lostMs).toISOString()
  assert.equal((await history.query({ kind: 'Machine', since }, undefined, nowMs)).unanswered, [
    { machine: 'legacy', since: undefined },
    { machine: 'lost', since },
    { machine: 'uncopied', since: undefined },
  ])
  assert.equal((await history.query({ namespace: 'shop', since }, undefined, nowMs)).unanswered, [])
})

test.run()
