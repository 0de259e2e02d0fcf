// deadline: 180 s
/** An application's page in a real browser, against a lone server. FLOTILLA_PICTURES=docs/images saves its screenshot. */

import { writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import * as assert from 'uvu/assert'
import { type Api, openApi } from '../../../bin/cli/client/api.ts'
import { type Console, startConsole } from '../../../bin/console/server/loopback.ts'
import { createFileSource } from '../../../bin/console/server/upstream.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { findViolations, openBrowser, type Visit, visit } from '../../support/clients/browser.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { storeExampleTimeline, storeExampleUsage } from './example-night.ts'
import { APPS, CORE, type Stored, shopObjects } from './shop-objects.ts'

moveToOwnNetwork()
const test = suiteOf("the console's application page", { needs: ['chromium'] })
let server: TestServer
let api: Api
let running: Console
let browser: Browser
let opened: Visit
let page: Page

const FLOTILLA = '/apis/flotilla.dev/v1/namespaces/shop'
const INGRESSES = '/apis/networking.k8s.io/v1/namespaces/shop/ingresses'
const DESKTOP = { width: 1280, height: 1160 }
const { read, patch, create, deploy, addMachine } = shopObjects(() => api)

async function expose(app: string, port: number): Promise<void> {
  await create(`${CORE}/services`, 'Service', app, { spec: { selector: { app }, ports: [{ port }] } })
  const slice = { addressType: 'IPv4', ports: [{ port }], endpoints: [{ addresses: ['10.2.0.5'] }] }
  const labels = { 'kubernetes.io/service-name': app }
  await create('/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices', 'EndpointSlice', app, slice, { labels })
}

/** Like a bare token or an OIDC login, it names no namespace. */
async function createTenantKubeconfig(): Promise<string> {
  const { stdout } = await runCommand('user create owner --role edit -n shop'.split(' '), server)
  const path = join(tempDir(), 'kubeconfig')
  writeFileSync(path, stdout.replace(/^ *namespace: .*\n/m, ''), { mode: 0o600 })
  return path
}

test.before(async () => {
  server = await startTestServer({ store: 'embedded' })
  api = openApi({ kubeconfig: server.kubeconfigPath }, {})
  await addMachine('m1')
  const { metadata } = await create('/api/v1/namespaces', 'Namespace', 'shop')
  await until(() => read(`${CORE}/serviceaccounts/default`).catch(() => undefined), { what: 'the ServiceAccount' })
  await create(`${CORE}/configmaps`, 'ConfigMap', 'shared')
  const status = { replicas: 3, updatedReplicas: 3, readyReplicas: 3, availableReplicas: 3, observedGeneration: 2 }
  for (const app of ['db', 'web', 'worker']) {
    await deploy(app, status, { ready: true, state: { running: {} } })
    await patch(`${APPS}/deployments/${app}`, { spec: { minReadySeconds: 1 } })
  }
  await expose('db', 5432)
  await expose('web', 80)
  const backend = { service: { name: 'web', port: { number: 80 } } }
  const rules = [{ host: 'shop.example.com', http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }]
  await create('/apis/networking.k8s.io/v1/ingressclasses', 'IngressClass', 'edge', {
    spec: { controller: 'example.com/edge' },
  })
  await create(INGRESSES, 'Ingress', 'web', { spec: { ingressClassName: 'edge', rules } })
  await patch(`${INGRESSES}/web/status`, { status: { loadBalancer: { ingress: [{ ip: '192.0.2.1' }] } } })
  await storeExampleTimeline(server.registry, 'container app exited with code 3')
  await api.close()
  await server[Symbol.asyncDispose]()
  await storeExampleUsage(server.dataDir, metadata.uid)
  server = await startTestServer({ store: 'embedded', dataDir: server.dataDir })
  api = openApi({ kubeconfig: server.kubeconfigPath }, {})
  const source = createFileSource([await createTenantKubeconfig()])
  running = await startConsole({ source, port: 0, page: join(dirname(BUNDLE), 'console') })
  browser = await openBrowser()
  opened = await visit(browser, running.createLink(), DESKTOP)
  page = opened.page
})

test.after(async () => {
  await browser?.close()
  await running?.close()
  await api?.close()
  await server?.close()
})

const region = (name: string) => page.getByRole('region', { name, exact: true })
const link = (name: string) => page.getByRole('link', { name, exact: true })
const row = (name: string) => page.getByRole('row').filter({ has: link(name) })

async function act(title: string, name: string): Promise<void> {
  await row(name).getByRole('button', { name: title, exact: true }).click()
  await page.getByRole('button', { name: `${title} ${name}` }).click()
  await page.getByRole('dialog').waitFor({ state: 'detached' })
}

async function createClaim(name: string): Promise<void> {
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  await create(`${CORE}/persistentvolumeclaims`, 'PersistentVolumeClaim', name, { spec })
}

async function saveScreenshot(directory: string): Promise<void> {
  await region('Usage').locator('canvas').nth(4).waitFor()
  await page.getByText('no problems').first().waitFor()
  await page.evaluate(`for (const name of ['Usage', 'Timeline'])
    [...document.querySelectorAll('h2')].find((h2) => h2.textContent === name).append(' (generated example)')`)
  await page.screenshot({ path: resolve(import.meta.dirname, '../../..', directory, 'application.png') })
}

test('a tenant lands on a page with the addresses, charts, timeline and logs', async () => {
  await page.waitForURL('**/apps/shop')
  await link('Applications').click()
  await row('shop').getByText('db, web, worker').waitFor()
  await link('shop').click()
  await row('web').getByText('http://shop.example.com/').waitFor()
  await row('db').getByText('db:5432').waitFor()
  // This period excludes the deployments of the setup.
  await page.goto(`${running.url}/apps/shop?since=24h&until=${new Date(Date.now() - 600_000).toISOString()}`)
  await region('Usage').locator('canvas').first().waitFor()
  await region('Timeline').getByText('ran out of memory').waitFor()
  await region('Logs').getByText('No lines were found').waitFor()
  assert.equal([...(await findViolations(page)), ...opened.complaints], [])
  const directory = process.env.FLOTILLA_PICTURES
  if (directory) await saveScreenshot(directory)
})

test('a rollback reverts the last deployment, also after a restart, and keeps later scaling', async () => {
  const path = `${APPS}/deployments/web`
  for (const actions of [['Roll back'], ['Restart', 'Roll back']]) {
    await patch(path, { spec: { template: { spec: { containers: [{ name: 'app', image: 'shop/web:1.5' }] } } } })
    const replicas = 3 + actions.length
    await patch(path, { spec: { replicas } })
    for (const title of actions) await act(title, 'web')
    const spec = JSON.stringify((await read(path)).spec)
    assert.match(spec, 'shop/web:1.4')
    assert.match(spec, `"replicas":${replicas}`)
  }
  await row('db').getByRole('button', { name: 'Roll back' }).click()
  await page.getByRole('alert').getByText('no earlier deployment').waitFor()
  await page.keyboard.press('Escape')
})

test('a service has a terminal, stops and starts with its replicas, and shows its variables', async () => {
  const path = `${APPS}/deployments/worker`
  const terminal = row('worker').getByRole('link', { name: 'Terminal' })
  assert.match((await terminal.getAttribute('href')) ?? '', '/terminal/pod/shop/worker-1-a?container=app')
  await act('Stop', 'worker')
  assert.match(JSON.stringify((await read(path)).spec), '"replicas":0')
  await act('Start', 'worker')
  assert.match(JSON.stringify((await read(path)).spec), '"replicas":3')

  await create(`${CORE}/secrets`, 'Secret', 'login', { stringData: { PASSWORD: 'hunter2' } })
  const container = { env: [{ name: 'MODE', value: 'batch' }], envFrom: [{ secretRef: { name: 'login' } }] }
  await patch(path, { spec: { template: { spec: { containers: [{ name: 'app', image: 'worker', ...container }] } } } })
  await link('worker').first().click()
  await region('Variables').getByText('PASSWORD').waitFor()
  assert.match(await region('Variables').innerText(), /MODE\s+batch\s+PASSWORD\s+\(hidden\)/)
  await page.getByRole('button', { name: 'Show the values' }).click()
  await region('Variables').getByText('hunter2').waitFor()
  await page.goBack()
})

test('a volume is backed up and checked, and its row follows the results', async () => {
  const finish = async (plural: string, status: object) => {
    const { value } = await api.request('GET', `${FLOTILLA}/${plural}`)
    const [request] = (value as { items: readonly Stored[] }).items
    await patch(`${FLOTILLA}/${plural}/${request?.metadata.name}/status`, { status })
  }
  await createClaim('orders')
  await region('Volumes').getByText('backups are not enabled').waitFor()
  assert.is(await row('orders').getByRole('button').count(), 0)
  // The repository is never contacted, because it is suspended and no controller runs.
  const spec = { url: 'rest:http://127.0.0.1:1/', suspend: true }
  await create('/apis/flotilla.dev/v1/backuprepositories', 'BackupRepository', 'default', { spec })
  await page.reload()
  await act('Back up', 'orders')
  await row('orders').getByRole('status').getByText('Pending').waitFor()
  await finish('volumebackups', { phase: 'Completed', snapshotTime: new Date().toISOString() })
  await act('Check', 'orders')
  await finish('restoretests', { phase: 'Failed', message: 'exit code 3' })
  await row('orders').getByText('Failed: exit code 3').waitFor()
})

test('a failed service is reported, and the page fits a phone', async () => {
  const crashing = {
    ready: false,
    restartCount: 5,
    state: { waiting: { reason: 'CrashLoopBackOff' } },
    lastState: { terminated: { exitCode: 3, reason: 'Error' } },
  }
  await deploy('checkout', { replicas: 3, updatedReplicas: 3 }, crashing)
  await row('checkout').getByText('down').waitFor()
  await region('Problems').getByText('Deployment shop/checkout').first().waitFor()
  await page.setViewportSize({ width: 360, height: 640 })
  await until(() => page.evaluate('view.scrollWidth === view.clientWidth'), { what: 'the page to fit' })
  await page.setViewportSize(DESKTOP)
})

test("a claim's transfers are ordered by time, and discarded data is not called kept", async () => {
  await createClaim('photos')
  for (const [index, name] of ['z-first', 'a-second'].entries()) {
    await create(`${FLOTILLA}/volumetransfers`, 'VolumeTransfer', name, { spec: { claimName: 'photos' } })
    const result = { machineName: `m${index}`, message: 'the source is kept', hasReplacedData: false }
    const status = { phase: 'Succeeded', phaseTime: new Date(index * 60_000).toISOString(), ...result }
    await patch(`${FLOTILLA}/volumetransfers/${name}/status`, { status })
  }
  await link('photos').click()
  await region('Backups').getByRole('status').last().getByText('placed on m1').waitFor()
  assert.not.match(await region('Backups').innerText(), 'is kept')
})

test.run()
