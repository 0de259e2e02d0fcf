// extended, deadline: 120 s
/** The charts, timeline and log search in a real browser. The test supplies a day's history, with hostile text. */
import { dirname, join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import * as assert from 'uvu/assert'
import { openApi } from '../../../bin/cli/client/api.ts'
import { type Console, startConsole } from '../../../bin/console/server/loopback.ts'
import { createFileSource } from '../../../bin/console/server/upstream.ts'
import { LOGS_PATH, type LogRecord } from '../../../lib/logs/api.ts'
import { TIMELINE_PATH, type TimelineReport } from '../../../lib/timeline/api.ts'
import { USAGE_PATH, type UsageReport } from '../../../lib/usage/api.ts'
import { startTestServer, type TestServer } from '../../support/api-server.ts'
import { findViolations, openBrowser, type Visit, visit } from '../../support/browser.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { BUNDLE } from '../../support/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { APPS, shopObjects, templateOf } from './shop-objects.ts'

moveToOwnNetwork()
const test = suiteOf("the console's history panels", { needs: ['chromium'] })
let server: TestServer
let running: Console
let browser: Browser
let opened: Visit
let page: Page

const SCRIPT = '<img src=x onerror="document.title = 1">'
const WEB = { kind: 'Deployment', namespace: 'shop', name: 'web' }
const nowMs = Date.now()
const hoursAgo = (hours: number): string => new Date(nowMs - hours * 3_600_000).toISOString()
const sawtooth = (scale: number): (number | null)[] =>
  Array.from({ length: 360 }, (_, step) => (step > 170 && step < 190 ? null : scale * (20 + (step % 100))))

const USAGE: UsageReport = {
  start: hoursAgo(24),
  stepSeconds: 240,
  subjects: [{ object: WEB, series: { cpu: sawtooth(0.01), memory: sawtooth(2 ** 20) } }],
  unanswered: [{ machine: 'm2' }],
}
const TIMELINE: TimelineReport = {
  entries: [
    {
      type: 'Deployment',
      object: WEB,
      start: hoursAgo(15),
      end: hoursAgo(15),
      reason: 'Updated',
      summary: 'was updated',
      user: 'ana',
    },
    {
      type: 'Problem',
      object: WEB,
      start: hoursAgo(13),
      end: hoursAgo(11),
      reason: 'OOMKilled',
      summary: 'was down',
      cause: SCRIPT,
      isDown: true,
    },
  ],
  omitted: 0,
  recordedSince: hoursAgo(48),
}
const LOGS: readonly LogRecord[] = [
  { type: 'Line', time: hoursAgo(12), machine: 'm1', pod: 'web-1-a', container: 'app', message: `(a+)+ ${SCRIPT}` },
  { type: 'Unanswered', machine: 'm2', message: 'it is not ready' },
]

test.before(async () => {
  server = await startTestServer({ store: 'embedded' })
  const api = openApi({ kubeconfig: server.kubeconfigPath }, {})
  const { create } = shopObjects(() => api)
  await create('/api/v1/namespaces', 'Namespace', 'shop')
  const spec = { selector: { matchLabels: { app: 'web' } }, template: templateOf('web') }
  await create(`${APPS}/deployments`, 'Deployment', 'web', { spec })
  await api.close()
  const source = createFileSource([server.kubeconfigPath])
  running = await startConsole({ source, port: 0, page: join(dirname(BUNDLE), 'console') })
  browser = await openBrowser()
  opened = await visit(browser, running.createLink())
  page = opened.page
  const logLines = LOGS.map((record) => `${JSON.stringify(record)}\n`).join('')
  await page.route(`**${USAGE_PATH}?*`, (route) => route.fulfill({ json: USAGE }))
  await page.route(`**${TIMELINE_PATH}?*`, (route) => route.fulfill({ json: TIMELINE }))
  await page.route(`**${LOGS_PATH}?*`, (route) => route.fulfill({ body: logLines }))
  await page.goto(`${running.url}/workloads/deployment/shop/web`)
})

test.after(async () => {
  await browser?.close()
  await running?.close()
  await server?.close()
})

const region = (name: string) => page.getByRole('region', { name, exact: true })
const chart = () => page.getByRole('img', { name: 'Chart: Memory' })

test('the cursor explains an outage, and missing data is named', async () => {
  await region('Timeline').getByText(SCRIPT).waitFor()
  await region('Usage').getByText('No data from m2').waitFor()
  await chart().locator('canvas').waitFor()
  await chart().hover()
  await page.getByRole('figure').filter({ has: chart() }).getByText(`web was down: ${SCRIPT}`).waitFor()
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
  await region('Timeline').locator('time').first().click()
  await page.getByRole('link', { name: 'Log search' }).click()
  await page.getByLabel('Search the logs').fill('(a+)+')
  const [request] = await Promise.all([page.waitForRequest(/logs\?.*grep=/), page.keyboard.press('Enter')])
  const { searchParams } = new URL(request.url())
  assert.is(searchParams.get('grep'), String.raw`(?i)\(a\+\)\+`)
  assert.ok(searchParams.has('until'))
  await region('Logs').locator('mark').waitFor()
  await region('Logs').getByText(SCRIPT).waitFor()
  await region('Logs').getByText('m2 was not searched').waitFor()
  assert.equal([...(await findViolations(page)), ...opened.complaints], [])
})

test.run()
