// extended, deadline: 120 s
/** The charts, timeline and log search in a real browser. The history is generated, and the log is a real pod's. */
import { dirname, join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import * as assert from 'uvu/assert'
import { openApi } from '../../../bin/cli/client/api.ts'
import { type Console, startConsole } from '../../../bin/console/server/loopback.ts'
import { createFileSource } from '../../../bin/console/server/upstream.ts'
import { findViolations, openBrowser, type Visit, visit } from '../../support/clients/browser.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { storeExampleTimeline, storeExampleUsage } from './example-night.ts'
import { APPS, CORE, shopObjects, templateOf } from './shop-objects.ts'

moveToOwnNetwork()
const test = suiteOf("the console's history panels", { needs: ['chromium', 'root', 'docker', 'namespaces'] })
let machine: PodMachine
let running: Console
let browser: Browser
let opened: Visit
let page: Page

const SCRIPT = '<img src=x onerror="document.title = 1">'

test.before(async () => {
  machine = await startPodMachine({ store: 'embedded' })
  const { server } = machine
  const api = openApi({ kubeconfig: server.kubeconfigPath }, {})
  const { create, read } = shopObjects(() => api)
  const namespace = await create('/api/v1/namespaces', 'Namespace', 'shop')
  await until(() => read(`${CORE}/serviceaccounts/default`), { what: 'the ServiceAccount' })
  const spec = { selector: { matchLabels: { app: 'web' } }, template: templateOf('web') }
  const { uid } = (await create(`${APPS}/deployments`, 'Deployment', 'web', { spec })).metadata
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'Deployment', name: 'web', uid, controller: true }]
  const pod = { nodeName: 'm1', restartPolicy: 'Never', containers: [shell(`echo '(a+)+ ${SCRIPT}'`)] }
  await create(`${CORE}/pods`, 'Pod', 'web-a', { spec: pod }, { ownerReferences })
  const hasExited = async () => JSON.stringify((await read(`${CORE}/pods/web-a`)).status).includes('Succeeded')
  await until(hasExited, { what: 'the pod to exit', timeoutMs: 40_000 })
  await api.close()
  await storeExampleTimeline(server.registry, SCRIPT)
  await machine.restartServer(() => storeExampleUsage(server.dataDir, namespace.metadata.uid))
  const source = createFileSource([server.kubeconfigPath])
  running = await startConsole({ source, port: 0, page: join(dirname(BUNDLE), 'console') })
  browser = await openBrowser()
  opened = await visit(browser, running.createLink())
  page = opened.page
  await page.goto(`${running.url}/workloads/deployment/shop/web`)
})

test.after(async () => {
  await browser?.close()
  await running?.close()
  await machine?.[Symbol.asyncDispose]()
})

const region = (name: string) => page.getByRole('region', { name, exact: true })
const chart = () => page.getByRole('img', { name: 'Chart: Memory' })

test('the cursor explains an outage, and missing data is named', async () => {
  await region('Timeline').getByText(SCRIPT).waitFor()
  await chart().locator('canvas').waitFor()
  await chart().hover()
  await page.getByRole('figure').filter({ has: chart() }).getByText(`web had no available replica: ${SCRIPT}`).waitFor()
  await region('Usage').getByText('not measured').first().waitFor()
  assert.equal(await findViolations(page), [])
})

test('dragging selects a period, and the Back button restores the previous one', async () => {
  await chart().dragTo(chart(), { sourcePosition: { x: 40, y: 40 }, targetPosition: { x: 140, y: 40 } })
  await page.waitForURL(/since=.*until=/)
  await page.goBack()
  await page.waitForURL(/web$/)
})

test('the log search keeps the period of an entry, and treats patterns and lines as text', async () => {
  await region('Timeline').locator('time').last().click()
  await page.getByRole('link', { name: 'Log search' }).click()
  await page.getByLabel('Search the logs').fill('(a+)+')
  const [request] = await Promise.all([page.waitForRequest(/logs\?.*grep=/), page.keyboard.press('Enter')])
  const { searchParams } = new URL(request.url())
  assert.is(searchParams.get('grep'), String.raw`(?i)\(a\+\)\+`)
  assert.ok(searchParams.has('until'))
  await region('Logs').getByText('No lines were found').waitFor()
  await page.goto(page.url().replace(/until=[^&]*/, ''))
  await region('Logs').locator('mark').waitFor()
  await region('Logs').getByText(SCRIPT).waitFor()
  assert.equal([...(await findViolations(page)), ...opened.complaints], [])
})

test.run()
