/**
 * Measures the console in a real browser with 1,000 machines and 30,000 units: time until usable, and frame times while
 * a user types and scrolls during 100 changes per second.
 */
import type { Browser, CDPSession, Page } from 'playwright-core'
import { openBrowser, visit } from '../support/clients/browser.ts'
import { runProcess } from '../support/processes/process.ts'
import { requirement } from '../support/requirements.ts'
import { until } from '../support/until.ts'
import { bundle } from './flotilla/bundle.ts'
import { call } from './flotilla/call.ts'
import { readCpuSeconds } from './flotilla/proc.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { createSleeper, hostOf, UNITS, unitName } from './flotilla/units.ts'
import { atMost, type Benchmark, type Settings } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { percentile } from './harness/statistics.ts'
import { runAgents, runLoad } from './load/run.ts'
import { NUMBER, requestText, STAMP } from './load/template.ts'

interface Size {
  readonly machines: number
  readonly units: number
  readonly perSecond: number
  readonly watchedMs: number
}
const WHOLE: Size = { machines: 1_000, units: 30_000, perSecond: 100, watchedMs: 60_000 }
const SHORT: Size = { machines: 50, units: 500, perSecond: 100, watchedMs: 3_000 }
const FILL_TIMEOUT_MS = 600_000
const LONG_FRAME_MS = 50

export const console: Benchmark = {
  name: 'console',
  asks: `console load time and responsiveness with ${WHOLE.machines} machines and ${WHOLE.units} units`,
  lacking: () => requirement('chromium'),
  async run({ quick, report }) {
    const size = quick ? SHORT : WHOLE
    await using flotilla = await startBenchFleet(['up', '--machines', '0'])
    await using _agents = await runAgents({
      do: 'agents',
      target: flotilla.api,
      machines: size.machines,
      firstNumber: 0,
    })
    await fill(flotilla, size, report)
    const browser = await openBrowser()
    try {
      const run = { flotilla, browser, size, report }
      const figures = await rounds(quick ? 1 : 3, 0, (collect) => opening(collect, run))
      const changes = await rounds(1, 0, async (collect) => {
        for (const view of VIEWS) await smoothness(collect, run, view)
      })
      return {
        figures: [...figures, ...changes],
        notes: ['the browser, the control plane and the simulated agents share the CPUs of this host'],
      }
    } finally {
      await browser.close()
    }
  },
}

interface BenchContext {
  readonly flotilla: BenchFleet
  readonly browser: Browser
  readonly size: Size
  readonly report: Settings['report']
}

interface View {
  readonly name: string
  readonly path: string
}
const VIEWS: readonly View[] = [
  { name: 'overview', path: '/' },
  { name: 'units', path: '/units' },
]

async function fill({ api }: BenchFleet, { units }: Size, report: Settings['report']): Promise<void> {
  const load = { do: 'burst', target: api, request: createSleeper(api), connections: 8 } as const
  await runLoad({ ...load, firstNumber: 0, requests: units })
  report(`${units} units are created`)
  const path = `${UNITS}?fieldSelector=status.currentState%21%3Dlaunched&limit=1`
  const areRunning = async () => ((await call(api, 'GET', path)) as { items: unknown[] }).items.length === 0
  await until(areRunning, { what: `${units} units running`, timeoutMs: FILL_TIMEOUT_MS })
}

/** Requests a login link for the console that `up` serves. */
async function newLink({ dataDir }: BenchFleet): Promise<string> {
  const command = [process.execPath, bundle(), 'console', '--data-dir', dataDir]
  const { stdout, stderr } = await runProcess(command, { timeoutMs: 20_000 })
  const link = /^console: (\S+)/m.exec(stdout)?.[1]
  if (link === undefined) throw new Error(`no link to the console: ${stdout}${stderr}`)
  return link
}

interface Times {
  readonly nowMs: number
  readonly paintMs: number
  readonly loadedBytes: number
}

/** Runs in the page. Times are relative to the start of navigation. */
const READ_TIMES = `({
  nowMs: performance.now(),
  paintMs: performance.getEntriesByName('first-contentful-paint')[0].startTime,
  loadedBytes: performance.getEntriesByType('resource').filter(({ name }) => /\\.(js|css)$/.test(name))
    .reduce((sum, file) => sum + file.encodedBodySize, 0),
})`

/** Measures loading with an empty browser cache. */
async function opening(collect: Collector, { flotilla, browser, size }: BenchContext): Promise<void> {
  await using opened = await visit(browser, `${await newLink(flotilla)}`)
  const { page } = opened
  await page.getByRole('region', { name: 'Totals' }).waitFor()
  const { nowMs: usableMs, paintMs, loadedBytes } = (await page.evaluate(READ_TIMES)) as Times
  await page
    .getByText(`${spaced(size.units)} units`)
    .first()
    .waitFor({ timeout: 60_000 })
  const { nowMs: countedMs } = (await page.evaluate(READ_TIMES)) as Times
  collect.add('console', 'first paint', 'ms', paintMs, atMost(1_000))
  collect.add('console', 'usable: problems, lists and search', 'ms', usableMs, atMost(2_000))
  collect.add('console', 'every unit counted', 'ms', countedMs)
  collect.add('console', 'first load, compressed', 'KB', loadedBytes / 1_024, atMost(150))
}

const spaced = (count: number) => String(count).replaceAll(/\B(?=(?:\d{3})+$)/g, '\u202f')

/** Measures frame times during continuous typing and scrolling. */
async function smoothness(collect: Collector, run: BenchContext, { name, path }: View): Promise<void> {
  const { flotilla, browser, size, report } = run
  await using opened = await visit(browser, await newLink(flotilla))
  const { page } = opened
  await page
    .getByText(`${spaced(size.units)} units`)
    .first()
    .waitFor({ timeout: 60_000 })
  await page.goto(new URL(path, page.url()).href)
  await page
    .getByText(`${spaced(size.units)} units`)
    .first()
    .waitFor({ timeout: 60_000 })
  const session = await page.context().newCDPSession(page)
  const heapBefore = await heapMB(session)
  const spentBefore = await readCpuSeconds(flotilla.pid)
  await page.evaluate(RECORD_FRAMES)
  const changing = change(flotilla, size)
  const using = use(page, size.watchedMs)
  await Promise.all([changing, using])
  const frames = (await page.evaluate('frames')) as number[]
  report(`${name}: ${frames.length} frames`)
  const what = `${name}, ${size.perSecond} changes a second`
  collect.add('console', `${what}: a frame, p99`, 'ms', percentile(frames, 99))
  collect.add('console', `${what}: the longest frame`, 'ms', Math.max(...frames), atMost(LONG_FRAME_MS))
  collect.add('console', `${what}: memory before`, 'MB', heapBefore)
  collect.add('console', `${what}: memory after`, 'MB', await heapMB(session))
  const share = ((await readCpuSeconds(flotilla.pid)) - spentBefore) / (size.watchedMs / 1_000)
  collect.add('flotilla', `${what}: CPU time per second`, 's', share)
}

/** Runs in the page and records the duration of each frame. */
const RECORD_FRAMES = `
  frames = []
  let last = performance.now()
  const next = (now) => { frames.push(now - last); last = now; requestAnimationFrame(next) }
  requestAnimationFrame((now) => { last = now; requestAnimationFrame(next) })
`

async function change({ api }: BenchFleet, { units, perSecond, watchedMs }: Size): Promise<void> {
  const request = requestText({
    method: 'PATCH',
    path: `${UNITS}/${unitName(NUMBER)}/status`,
    host: hostOf(api),
    type: 'application/merge-patch+json',
    body: JSON.stringify({ status: { systemd: { subState: STAMP } } }),
  })
  const pace = { ring: units, firstNumber: 0, perSecond, durationMs: watchedMs }
  await runLoad({ do: 'paced', target: api, request, connections: 4, ...pace })
}

async function use(page: Page, durationMs: number): Promise<void> {
  const until = performance.now() + durationMs
  const search = page.getByRole('searchbox').last()
  await page.mouse.move(640, 500)
  while (performance.now() < until) {
    await search.fill('')
    await search.pressSequentially('bench-0001', { delay: 120 })
    for (let turn = 0; turn < 10; turn++) {
      await page.mouse.wheel(0, 600)
      await page.waitForTimeout(60)
    }
    await search.fill('')
    await page.waitForTimeout(500)
  }
}

async function heapMB(session: CDPSession): Promise<number> {
  await session.send('HeapProfiler.collectGarbage')
  const { usedSize } = (await session.send('Runtime.getHeapUsage')) as { usedSize: number }
  return usedSize / 1_048_576
}
