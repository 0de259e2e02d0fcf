/**
 * Headless Chromium from Debian. Exceptions, Content-Security-Policy violations and third-party requests are recorded
 * for tests to assert on.
 */
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { type Browser, chromium, type Page } from 'playwright-core'
import { commandPath } from '../requirements.ts'
import { TIMEOUT_FACTOR } from '../timeouts.ts'

export interface Visit extends AsyncDisposable {
  readonly page: Page
  /** Page errors recorded so far. */
  readonly complaints: readonly string[]
}

const STEP_TIMEOUT_MS = 10_000 * TIMEOUT_FACTOR
/** The browser runs as root in a container without user namespaces. */
const ARGS = ['--no-sandbox', '--disable-dev-shm-usage', '--disable-background-networking']

/** Call `moveToOwnNetwork` first: Chromium cancels its requests whenever another test changes the host's addresses. */
export async function openBrowser(): Promise<Browser> {
  return await chromium.launch({ executablePath: commandPath('chromium') ?? 'chromium', args: ARGS })
}

/** Opens a console link in a new browser context. Resolves when the link is accepted or rejected. */
export async function visit(browser: Browser, link: string, { width = 1280, height = 800 } = {}): Promise<Visit> {
  const context = await browser.newContext({ viewport: { width, height } })
  const page = await context.newPage()
  page.setDefaultTimeout(STEP_TIMEOUT_MS)
  const complaints: string[] = []
  page.on('pageerror', (error) => complaints.push(String(error)))
  page.on('console', (message) => {
    if (message.type() === 'error' && !isExpected(message.text())) complaints.push(message.text())
  })
  page.on('request', (request) => {
    const { protocol, hostname } = new URL(request.url())
    if (/^(?:https?|wss?):$/.test(protocol) && hostname !== new URL(link).hostname)
      complaints.push(`asks ${request.url()}`)
  })
  const failures: string[] = []
  page.on('requestfailed', (request) => failures.push(`${request.url()}: ${request.failure()?.errorText}`))
  await page.goto(link)
  await page
    .getByRole('heading', { level: 1 })
    .waitFor()
    .catch((cause: unknown) => {
      throw new Error(`the console did not load: ${[...failures, ...complaints].join('; ')}`, { cause })
    })
  return { page, complaints, [Symbol.asyncDispose]: () => context.close() }
}

/** The serious and critical accessibility violations that axe-core finds in the current view. */
export async function findViolations(page: Page): Promise<string[]> {
  if (!(await page.evaluate(`'axe' in window`)))
    await page.evaluate(readFileSync(resolve(import.meta.dirname, '../../../node_modules/axe-core/axe.min.js'), 'utf8'))
  const found = await page.evaluate(`axe.run(document, { resultTypes: ['violations'] }).then(({ violations }) =>
    violations.filter(({ impact }) => impact === 'serious' || impact === 'critical')
      .map(({ id, nodes }) => id + ': ' + nodes[0].html))`)
  return (found as string[]).map((violation) => `${page.url()}: ${violation}`)
}

/** Chromium logs every error response, but the page already shows those to the user. */
function isExpected(text: string): boolean {
  return /^(?:Failed to load resource|WebSocket connection to)/.test(text)
}
