/** Supplies a browser with an invented day of the namespace `shop`: a memory leak, and a deployment that is reverted. */
import type { Page } from 'playwright-core'
import { LOGS_PATH, type LogRecord } from '../../../lib/logs/api.ts'
import { TIMELINE_PATH, type TimelineReport } from '../../../lib/timeline/api.ts'
import { USAGE_PATH, type UsageReport } from '../../../lib/usage/api.ts'

const STEPS = 288
const STEP_SECONDS = 300
const MIB = 2 ** 20
/** The steps in which the events happen. */
const [KILLED, DEPLOYED, REVERTED] = [130, 200, 208]
const WEB = { kind: 'Deployment', namespace: 'shop', name: 'web' }
const WORKER = { ...WEB, name: 'worker' }

const nowMs = Date.now()
const timeOf = (step: number): string => new Date(nowMs - (STEPS - step) * STEP_SECONDS * 1_000).toISOString()
const during = (first: number, last = first) => ({ start: timeOf(first), end: timeOf(last) })
const series = (value: (step: number) => number): number[] => Array.from({ length: STEPS }, (_, step) => value(step))
const load = (step: number): number => 1 + 0.5 * Math.cos(step / 44) + 0.07 * Math.sin(step * step)
const withLoad = (base: number, scale: number): number[] => series((step) => base + scale * load(step))
const requests = withLoad(0, 900).map(Math.round)

const USAGE: UsageReport = {
  start: timeOf(0),
  stepSeconds: STEP_SECONDS,
  subjects: [
    { object: WEB, series: { cpu: withLoad(0, 0.4), memory: withLoad(180 * MIB, 30 * MIB) } },
    { object: { ...WEB, name: 'db' }, series: { cpu: withLoad(0, 0.2), memory: withLoad(300 * MIB, 8 * MIB) } },
    {
      object: WORKER,
      series: { cpu: withLoad(0.04, 0.02), memory: series((step) => (80 + (step < KILLED ? 3.35 * step : 0)) * MIB) },
    },
    {
      object: { ...WEB, kind: 'Ingress' },
      series: {
        requests,
        errors: requests.map((count, step) => (step >= DEPLOYED && step < REVERTED ? count : 0)),
        latencyP50: withLoad(0.01, 0.008),
        latencyP95: withLoad(0.03, 0.05),
      },
    },
    {
      object: { ...WEB, kind: 'PersistentVolumeClaim', name: 'orders' },
      series: { diskUsed: series((step) => (700 + step / 3) * MIB) },
    },
  ],
  unanswered: [],
}

const TIMELINE: TimelineReport = {
  entries: [
    {
      type: 'Problem',
      object: WORKER,
      ...during(KILLED),
      reason: 'OOMKilled',
      summary: 'ran out of memory',
      machine: 'm2',
    },
    {
      type: 'Deployment',
      object: WEB,
      ...during(DEPLOYED),
      reason: 'Updated',
      summary: 'was updated to shop/web:1.5',
      user: 'ana',
    },
    {
      type: 'Problem',
      object: WEB,
      ...during(DEPLOYED, REVERTED),
      reason: 'CrashLoopBackOff',
      summary: 'had no available replica',
      cause: 'container app exited with code 3',
      isDown: true,
    },
    {
      type: 'Deployment',
      object: WEB,
      ...during(REVERTED),
      reason: 'RolledBack',
      summary: 'was rolled back to shop/web:1.4',
      user: 'ana',
    },
  ],
  omitted: 0,
  recordedSince: timeOf(-STEPS),
}

const LINE: LogRecord = {
  type: 'Line',
  time: timeOf(DEPLOYED),
  machine: 'm1',
  pod: 'web-2-a',
  container: 'app',
  message: 'DATABASE_URL is not set',
}

export async function supplyExampleNight(page: Page): Promise<void> {
  await page.route(`**${USAGE_PATH}?namespace=shop&*`, (route) => route.fulfill({ json: USAGE }))
  await page.route(`**${TIMELINE_PATH}?namespace=shop&*`, (route) => route.fulfill({ json: TIMELINE }))
  await page.route(`**${LOGS_PATH}?namespace=shop&*`, (route) => route.fulfill({ body: `${JSON.stringify(LINE)}\n` }))
}
