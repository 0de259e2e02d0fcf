// deadline: 150 s
/** Console tasks on workloads, configuration, custom kinds and history, in a real browser against a lone server. */
import { dirname, join, resolve } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import * as assert from 'uvu/assert'
import { type Api, openApi } from '../../../bin/cli/client/api.ts'
import { readKubeconfigFile } from '../../../bin/cli/client/kubeconfig-files.ts'
import { type Console, startConsole } from '../../../bin/console/server/loopback.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { findViolations, openBrowser, type Visit, visit } from '../../support/clients/browser.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { APPS, CORE, type Stored, shopObjects } from './shop-objects.ts'

moveToOwnNetwork()
const test = suiteOf("the console's object pages", { needs: ['chromium'] })
let server: TestServer
let api: Api
let running: Console
let browser: Browser
let opened: Visit
let page: Page

const RBAC = '/apis/rbac.authorization.k8s.io/v1/namespaces/shop'

const { read, patch, create, deploy, addMachine, defineCacheKind } = shopObjects(() => api)

/** With a token, the console acts as that user instead of the administrator. */
function serve(token?: string): Promise<Console> {
  const load = () => {
    const kubeconfig = readKubeconfigFile(server.kubeconfigPath).config
    if (token) kubeconfig.users = kubeconfig.users.map(({ name }) => ({ name, token }))
    return { kubeconfig }
  }
  return startConsole({ source: { load, version: () => '' }, port: 0, page: join(dirname(BUNDLE), 'console') })
}

test.before(async () => {
  server = await startTestServer({ store: 'embedded' })
  api = openApi({ kubeconfig: server.kubeconfigPath }, {})
  await addMachine('m1')
  await create('/api/v1/namespaces', 'Namespace', 'shop')
  await until(() => read(`${CORE}/serviceaccounts/default`).catch(() => undefined), { what: 'the ServiceAccount' })
  await create(`${CORE}/configmaps`, 'ConfigMap', 'shared', { data: { mode: 'fast' } })
  await deploy(
    'web',
    { replicas: 4, updatedReplicas: 1, readyReplicas: 3, availableReplicas: 3 },
    { ready: true, state: { running: {} } },
  )
  await deploy(
    'checkout',
    { replicas: 3, updatedReplicas: 3 },
    {
      ready: false,
      restartCount: 5,
      state: { waiting: { reason: 'CrashLoopBackOff' } },
      lastState: { terminated: { exitCode: 3, reason: 'Error' } },
    },
  )
  running = await serve()
  browser = await openBrowser()
  opened = await visit(browser, running.createLink())
  page = opened.page
})

test.after(async () => {
  await browser?.close()
  await running?.close()
  await api?.close()
  await server?.close()
})

/** Navigates within the page, which is much cheaper than loading it again. */
const open = (path: string, tab = page) =>
  tab.evaluate(`history.pushState(null, '', ${JSON.stringify(path)}); dispatchEvent(new PopStateEvent('popstate'))`)
const see = (text: string | RegExp, within = page.locator('main')) => within.getByText(text).first().waitFor()
const follow = (name: string, tab = page) => tab.getByRole('link', { name, exact: true }).first().click()
const press = (name: string) => page.getByRole('button', { name, exact: true }).click()
const confirm = (name: string) => page.getByRole('dialog').getByRole('button', { name }).click()
const region = (name: string) => page.getByRole('region', { name, exact: true })
const isAccessible = async () => assert.equal([...(await findViolations(page)), ...opened.complaints], [])

/** Set FLOTILLA_PICTURES=docs/images to regenerate the screenshots of docs/operations/console.md. */
async function saveScreenshot(name: string): Promise<void> {
  const directory = process.env.FLOTILLA_PICTURES
  if (directory) await page.screenshot({ path: resolve(import.meta.dirname, '../../..', directory, `${name}.png`) })
}

test('the overview traces a failed Deployment to its pod, and shows what runs on each machine', async () => {
  await open('/')
  const problem = region('Problems').getByRole('listitem').filter({ hasText: 'Deployment shop/checkout' })
  await see(/Pod shop\/checkout-1-a.*code 3/, problem)
  await see('down:', problem)
  assert.not.match(await region('Problems').innerText(), 'shop/web')
  await page
    .getByRole('link', { name: /^(web-1-a|m1: ready)/ })
    .first()
    .waitFor()
  await isAccessible()
  await follow('shop/checkout')
  await see(/code 3/, region('Why'))
  assert.not.match(await region('Why').innerText(), 'a user')
  await follow('Events of checkout-1-a')
  await page.waitForURL(/pods\/shop\/checkout-1-a\?show=events/)
})

test('workloads show their rollout progress as it changes, and a rollout can be paused', async () => {
  await follow('Workloads')
  await see('1 of 3 updated')
  await patch(`${APPS}/deployments/web/status`, { status: { updatedReplicas: 2 } })
  await see('2 of 3 updated')
  await see('down', page.getByRole('row').filter({ hasText: 'checkout' }))
  await isAccessible()
  await page.getByRole('combobox', { name: 'state' }).selectOption('updating')
  await see('1 workload')
  await follow('web')
  await page.getByRole('img', { name: 'Updated: 2 of 3' }).waitFor()
  await see('web-1-a', region('Pods'))
  await region('Why').waitFor()
  await saveScreenshot('workload')
  await isAccessible()
  await press('Pause')
  await confirm('Pause web')
  await page.getByRole('button', { name: 'Resume' }).waitFor()
  assert.is((await read(`${APPS}/deployments/web`)).spec?.paused, true)
})

test('an activity entry leads to the diff, and undo restores the previous value', async () => {
  const path = `${CORE}/configmaps/settings`
  await create(`${CORE}/configmaps`, 'ConfigMap', 'settings', { data: { 'app.conf': 'listen 80\nworkers 4\n' } })
  await patch(path, { data: { 'app.conf': 'listen 80\nworkers 64\n' } })
  await follow('Activity')
  const entry = page.getByRole('listitem').filter({ hasText: 'admin edited ConfigMap shop/settings' })
  await entry.getByRole('link', { name: 'History' }).click()
  await see('workers 64', page.getByRole('insertion'))
  await isAccessible()
  await press('Undo')
  await see('workers 4', page.getByRole('dialog').getByRole('insertion'))
  await confirm('Restore revision 1')
  await see('#3')
  await saveScreenshot('history')
  assert.equal((await read(path)).data, { 'app.conf': 'listen 80\nworkers 4\n' })
})

test('undo does not overwrite a change that was made after the preview', async () => {
  const path = `${CORE}/configmaps/contended`
  await create(`${CORE}/configmaps`, 'ConfigMap', 'contended', { data: { a: '1' } })
  await patch(path, { data: { a: '2' } })
  await open('/configuration/configmaps/shop/contended?show=history')
  await press('Undo')
  await see('data.a', page.getByRole('dialog'))
  await patch(path, { data: { a: '3' } })
  await confirm('Restore revision 1')
  await page.getByRole('alert').waitFor()
  await press('Cancel')
  assert.equal((await read(path)).data, { a: '3' })
})

test('a deleted Ingress is recreated from its page', async () => {
  const backend = { service: { name: 'web', port: { number: 80 } } }
  const rules = [{ host: 'shop.example', http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }]
  await create('/apis/networking.k8s.io/v1/namespaces/shop/ingresses', 'Ingress', 'front', { spec: { rules } })
  await follow('Ingresses')
  await follow('front')
  await press('Delete')
  await confirm('Delete front')
  await see('Ingress front was deleted')
  await press('Undo')
  await confirm('Restore revision')
  await see('http://shop.example/', region('Routes'))
  await api.request('DELETE', '/apis/networking.k8s.io/v1/namespaces/shop/ingresses/front')
})

test('claims and ConfigMaps list the pods that use them', async () => {
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '7Gi' } } }
  await create(`${CORE}/persistentvolumeclaims`, 'PersistentVolumeClaim', 'uploads', { spec })
  await follow('Volumes')
  await follow('uploads')
  await see('7Gi')
  await see('No pod refers to this PersistentVolumeClaim.')
  await follow('Configuration')
  await follow('shared')
  await see('web-1-a', region('Used by pods'))
})

test("a Secret's values appear only on request", async () => {
  const annotations = { 'kubectl.kubernetes.io/last-applied-configuration': '{"stringData":{"password":"hunter2"}}' }
  await create(`${CORE}/secrets`, 'Secret', 'db', { stringData: { password: 'hunter1' } }, { annotations })
  await patch(`${CORE}/secrets/db`, { stringData: { password: 'hunter2' } })
  const views = [
    ['/activity', 'shop/db'],
    ['/edit/secrets/shop/db', 'Show the values and edit'],
    ['/configuration/secrets/shop/db?show=yaml', 'password: (hidden)'],
    ['/configuration/secrets/shop/db?show=history', 'data.password'],
    ['/configuration/secrets/shop/db', '••••'],
  ] as const
  for (const [path, text] of views) {
    await open(path)
    await see(text)
    assert.not.match(await page.content(), /hunter|aHVudGVy/, path)
  }
  await press('Show password')
  await see('hunter2')
})

test('a custom kind has a list with its own columns, YAML and undo', async () => {
  const path = await defineCacheKind()
  await create(path, 'Cache', 'sessions', { spec: { size: 111 }, status: { conditions: [null, { type: {} }] } })
  await patch(`${path}/sessions`, { spec: { size: 222 } })
  await follow('All kinds')
  await follow('Cache')
  await page.getByRole('cell', { name: '222' }).waitFor()
  await follow('sessions')
  await region('Conditions').waitFor()
  await follow('YAML')
  await see('size: 222')
  await isAccessible()
  await follow('History')
  await press('Undo')
  await confirm('Restore revision 1')
  await see('#3')
  assert.is((await read(`${path}/sessions`)).spec?.size, 111)
})

test('a suggested fix is a button that removes the finalizer blocking a deletion', async () => {
  await create(`${CORE}/configmaps`, 'ConfigMap', 'held', {}, { finalizers: ['example.com/cleanup'] })
  await api.request('DELETE', `${CORE}/configmaps/held`)
  await open('/configuration/configmaps/shop/held')
  await see('held by the finalizer example.com/cleanup', region('Why'))
  await press('Remove finalizers of held')
  await confirm('Remove finalizers of held')
  await until(
    () =>
      read(`${CORE}/configmaps/held`).then(
        () => false,
        () => true,
      ),
    { what: 'the ConfigMap to be gone' },
  )
})

test('a user who may only view one namespace gets its pages, without actions', async () => {
  await create(`${CORE}/serviceaccounts`, 'ServiceAccount', 'viewer')
  await create(`${RBAC}/rolebindings`, 'RoleBinding', 'viewer', {
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'view' },
    subjects: [{ kind: 'ServiceAccount', namespace: 'shop', name: 'viewer' }],
  })
  await create(`${CORE}/configmaps`, 'ConfigMap', 'viewed', { data: { a: '1' } })
  await patch(`${CORE}/configmaps/viewed`, { data: { a: '2' } })
  const body = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', spec: {} }
  const { value } = await api.request('POST', `${CORE}/serviceaccounts/viewer/token`, { body })
  const narrow = await serve((value as Stored).status?.token ?? 'missing')
  try {
    await using viewer = await visit(browser, narrow.createLink())
    const main = viewer.page.locator('main')
    await viewer.page.waitForURL(/\/apps\/shop$/)
    await see('Deployment shop/checkout', main)
    await see('checkout:1.4', main)
    await see('uploads', main.getByRole('region', { name: 'Volumes' }))
    assert.is(await main.getByRole('button', { name: /Restart|Roll back|Back up/ }).count(), 0)
    await follow('Overview', viewer.page)
    await see('2 pods', main)
    const views = await viewer.page.getByRole('navigation', { name: 'Views' }).innerText()
    assert.not.match(views, /Machines|Units|Updates/)
    await follow('Workloads', viewer.page)
    await see('2 workloads', main)
    await follow('Configuration', viewer.page)
    await follow('viewed', viewer.page)
    await follow('History', viewer.page)
    await see('data.a', main)
    assert.equal(await main.getByRole('button').allInnerTexts(), [])
    assert.equal(viewer.complaints, [])
  } finally {
    await narrow.close()
  }
})

test('a claim shows its size and backups, and a backup can be restored', async () => {
  const flotilla = '/apis/flotilla.dev/v1/namespaces/shop'
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  const annotations = { 'flotilla.dev/used-bytes': String(3 * 2 ** 20) }
  await create(`${CORE}/persistentvolumeclaims`, 'PersistentVolumeClaim', 'orders', { spec }, { annotations })
  const source = { kind: 'PersistentVolumeClaim', name: 'orders' }
  await create(`${flotilla}/volumebackups`, 'VolumeBackup', 'orders-1', { spec: { source } })
  const status = { phase: 'Completed', snapshotTime: new Date().toISOString(), totalBytes: 2 ** 21 }
  await patch(`${flotilla}/volumebackups/orders-1/status`, { status })
  await open('/volumes/claims')
  await see('3 MiB', page.getByRole('row').filter({ hasText: 'orders' }))
  await follow('orders')
  await see('2 MiB', region('Backups'))
  await press('Restore')
  await confirm('Restore orders')
  await see(/restore-orders-.*Pending/, region('Backups'))
  const { items } = (await api.request('GET', `${flotilla}/volumetransfers`)).value as { items: readonly Stored[] }
  assert.equal(items[0]?.spec, { claimName: 'orders', backupName: 'orders-1' })
  await isAccessible()
})

test("a claim shows its restore tests and its backup's warnings, and is restored with its set", async () => {
  const flotilla = '/apis/flotilla.dev/v1/namespaces/shop'
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  await create(`${CORE}/persistentvolumeclaims`, 'PersistentVolumeClaim', 'ledger', { spec })
  const record = async (kind: string, claim: string, status: object) => {
    const path = `${flotilla}/${kind.toLowerCase()}s`
    await create(path, kind, claim, { spec: { source: { kind: 'PersistentVolumeClaim', name: claim } } })
    await patch(`${path}/${claim}/status`, { status })
  }
  const setMembers = ['ledger', 'wal']
  const time = new Date(Date.now() - 7_200_000).toISOString()
  const backup = { phase: 'Completed', snapshotTime: time, setID: 'one', setMembers, warnings: ['a disk was skipped'] }
  for (const claim of setMembers) await record('VolumeBackup', claim, backup)
  const backups = setMembers.map((sourceName) => ({ sourceName, snapshotID: 'a' }))
  await record('RestoreTest', 'wal', { phase: 'Completed', backups, startTime: time, completionTime: time })
  await record('RestoreTest', 'ledger', { phase: 'Failed', backups, message: 'exit code 3', output: 'bad page' })
  await open('/volumes/claims')
  await see('Restore tested')
  await follow('ledger')
  for (const text of ['Last successful restore test', 'failed: exit code 3', 'bad page'])
    await see(text, region('Restore tests'))
  await see('a disk was skipped', region('Backups'))
  await press('Restore')
  await see('The data of ledger, wal returns')
  await confirm('Restore ledger')
  const isRequested = async () =>
    JSON.stringify(await read(`${flotilla}/volumetransfers`)).includes('"backupName":"ledger"')
  await until(isRequested, { what: 'the transfer to which the controller adds the other claim' })
  await isAccessible()
})

test('a claim lists its copies, and a kept one can be brought back or discarded', async () => {
  const flotilla = '/apis/flotilla.dev/v1/namespaces/shop'
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  await create(`${CORE}/persistentvolumeclaims`, 'PersistentVolumeClaim', 'photos', { spec })
  const owner = { kind: 'PersistentVolumeClaim', namespace: 'shop', name: 'photos' }
  const record = async (name: string, machineName: string, status: object) => {
    await create(`${flotilla}/datacopies`, 'DataCopy', name, { spec: { owner, machineName, volumeName: name } })
    await patch(`${flotilla}/datacopies/${name}/status`, { status })
  }
  const message = 'it is the source of a move'
  await record('pvc-old', 'm1', { role: 'Kept', state: 'Present', reason: 'Moved', generation: 1, message })
  await record('pvc-new', 'm2', { role: 'Current', state: 'Missing', generation: 2 })
  await open('/volumes/claims')
  await follow('photos')
  await see(message, region('Copies'))
  await isAccessible()
  await press('Revert')
  await confirm('Revert photos')
  const contains = async (plural: string, text: string) =>
    JSON.stringify(await read(`${flotilla}/${plural}`)).includes(text)
  await until(() => contains('volumetransfers', '"copyName":"pvc-old"'), { what: 'the revert' })
  await press('Discard')
  await see('it may be the only copy', page.getByRole('dialog'))
  await confirm('Discard pvc-old')
  await until(() => contains('datacopies', '"discard":"Force"'), { what: 'the request' })
})

test('a large fleet is drawn as a heat map that the arrow keys move through', async () => {
  await open('/')
  await see('Flotilla OS 2.1', page.getByRole('article', { name: 'm1' }))
  await Promise.all(Array.from({ length: 24 }, (_, at) => addMachine(`m${at + 2}`)))
  await page.getByRole('link', { name: 'm1: ready' }).focus()
  await page.keyboard.press('ArrowRight')
  await see(/^m2: ready.*Flotilla OS 2\.1/)
})

test('on a small screen, the menu opens the views, which fit its width', async () => {
  await page.setViewportSize({ width: 360, height: 640 })
  for (const view of ['Overview', 'Activity', 'Workloads', 'Configuration', 'All kinds']) {
    await press('Menu')
    await follow(view)
    await page.getByRole('heading', { level: 1 }).waitFor()
    assert.is(await page.evaluate('view.scrollWidth - view.clientWidth'), 0, view)
  }
  await open('/workloads')
  await see('shop · Deployment', page.getByRole('row').filter({ hasText: 'checkout' }))
  await page.setViewportSize({ width: 1280, height: 800 })
})

test('the overview lists what is down before what is degraded', async () => {
  const failing = { ready: false, restartCount: 5, state: { waiting: { reason: 'ImagePullBackOff' } } }
  await deploy('api', { replicas: 3, updatedReplicas: 3, readyReplicas: 2, availableReplicas: 2 }, failing)
  await deploy('worker', { replicas: 3, updatedReplicas: 3 }, failing)
  await open('/?problems=all')
  await see(/down: Deployment shop\/worker/, region('Problems'))
  assert.match(await region('Problems').innerText(), /down: Deployment shop\/worker.*degraded: Deployment shop\/api/s)
  assert.equal(await findViolations(page), [])
})

test.run()
