// deadline: 90 s
/** The console page in a real browser, with hostile text and an unreachable API server. */
import { dirname, join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import * as assert from 'uvu/assert'
import { type Console, startConsole } from '../../../bin/console/server/loopback.ts'
import { createFileSource } from '../../../bin/console/server/upstream.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { connect } from '../../../lib/client/client.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { openBrowser, type Visit, visit } from '../../support/clients/browser.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

moveToOwnNetwork()
const test = suiteOf("the console's page", { needs: ['chromium'] })
const dataDir = tempDir()
const SCRIPT = '<img src=x onerror="document.title = 1">\u001b]0;owned\u0007\u202egnp.exe'
let server: TestServer
let running: Console
let browser: Browser
let opened: Visit
let page: Page

const startServer = () => startTestServer({ dataDir, store: 'embedded' })

test.before(async () => {
  server = await startServer()
  const admin = connect({ kubeconfigPath: server.kubeconfigPath })
  await admin.create(Machine, { metadata: { name: 'm1', labels: { zone: 'a' } } })
  await admin.create(Unit, {
    metadata: { name: 'evil.service', annotations: { note: SCRIPT } },
    spec: {
      desiredState: 'inactive',
      content: `[Unit]\nDescription=${SCRIPT.repeat(4_000)}\n[Service]\nExecStart=/bin/true\n`,
    },
  })
  await admin.close()
  const paths = [server.kubeconfigPath] as const
  const source = createFileSource(paths)
  running = await startConsole({ source, port: 0, page: join(dirname(BUNDLE), 'console') })
  browser = await openBrowser()
  opened = await visit(browser, running.createLink())
  page = opened.page
})

test.after(async () => {
  await browser?.close()
  await running?.close()
  await server?.close()
})

const open = (path: string) => page.goto(running.url + path)

test('untrusted content is rendered as text', async () => {
  for (const path of [
    '/',
    '/units',
    '/units/evil.service',
    '/units/evil.service?show=yaml',
    '/edit/units.flotilla.dev/evil.service',
  ]) {
    await open(path)
    await page.getByText('evil.service').first().waitFor()
    assert.is(await page.locator('img').count(), 0, path)
    assert.match(await page.title(), 'Flotilla')
  }
  assert.equal(opened.complaints, [])
})

test('the first view loads at most 150 KB, compressed', async () => {
  await using fresh = await visit(browser, running.createLink())
  await fresh.page.getByRole('heading', { level: 1 }).waitFor()
  const bytes = await fresh.page.evaluate(
    `performance.getEntriesByType('resource').reduce((sum, { encodedBodySize }) => sum + encodedBodySize, 0)`,
  )
  assert.ok(Number(bytes) > 0 && Number(bytes) <= 150 * 1_024, `${bytes} bytes`)
})

test('a sign-in link works once, and the page explains how to get another', async () => {
  const link = running.createLink()
  await using first = await visit(browser, link)
  await first.page.getByRole('navigation').waitFor()
  await using second = await visit(browser, link)
  await second.page.getByText('flotilla console').waitFor()
})

const hasFocus = (text: string) => page.evaluate(`document.activeElement.textContent === '${text}'`)

test('the page is usable with only a keyboard and on a small screen', async () => {
  await page.setViewportSize({ width: 360, height: 640 })
  await open('/')
  await page.getByRole('heading', { level: 1 }).waitFor()
  await page.keyboard.press('g')
  await page.keyboard.press('u')
  const unit = page.getByRole('link', { name: 'evil.service' })
  await unit.waitFor()
  for (let stops = 0; stops < 30 && !(await hasFocus('evil.service')); stops++) await page.keyboard.press('Tab')
  await page.keyboard.press('Enter')
  await page.getByRole('heading', { level: 1, name: 'evil.service' }).waitFor()
  const overhang = await page.evaluate('document.documentElement.scrollWidth - innerWidth')
  assert.ok(Number(overhang) <= 0, `${overhang} px beyond the edge`)
  await page.setViewportSize({ width: 1280, height: 800 })
})

test('the page keeps its data while the API server is down, and reconnects automatically', async () => {
  await open('/units')
  await page.getByRole('link', { name: 'evil.service' }).waitFor()
  await server.close()
  await page.getByText(/Disconnected since \d\d:\d\d/).waitFor({ timeout: 30_000 })
  assert.ok(await page.getByRole('link', { name: 'evil.service' }).isVisible())
  server = await startServer()
  await page.getByText(/Disconnected since/).waitFor({ state: 'detached', timeout: 30_000 })
  const admin = connect({ kubeconfigPath: server.kubeconfigPath })
  const spec = { desiredState: 'inactive', content: '[Service]\nExecStart=/bin/true\n' } as const
  await admin.create(Unit, { metadata: { name: 'later.service' }, spec })
  await admin.close()
  await page.getByRole('link', { name: 'later.service' }).waitFor()
})

test.run()
