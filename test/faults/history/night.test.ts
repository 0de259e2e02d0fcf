// deadline: 1500 s
/** Plays a bad night on three installed hosts, restarts the servers, and looks back with the CLI and the console. */
import { join } from 'node:path'
import { request } from 'undici'
import * as assert from 'uvu/assert'
import type { TimelineEntry } from '../../../lib/domain/timeline/api.ts'
import { USAGE_PATH, type UsageField, type UsageReport } from '../../../lib/domain/usage/api.ts'
import { findViolations, openBrowser, visit } from '../../support/clients/browser.ts'
import { startFlotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { POWER_CUT } from '../failover/site/outage.ts'
import { HOSTS, IMAGE, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from '../power/fleet.ts'

const SITE = 'shop.example'
const AS_OWNER = '-n shop --kubeconfig owner.kubeconfig'
const MIB = 2 ** 20
const SLOW = { timeoutMs: 240_000 }
/** Requests are counted per minute. */
const TOLERANCE_MS = 60_000

await preparePowerFleet()
const test = suiteOf('a night', { needs: [...NEEDS, 'kubectl', 'chromium'] })
const step = scenario(test)
const evening = new Date().toISOString()
/** When the test caused each incident. */
const periods = new Map<string, { startMs: number; endMs: number }>()
const sent = { requests: 0, errors: 0 }
let fleet: PowerFleet

const flotilla = (args: string): Promise<string> => fleet.flotilla(`${args} ${AS_OWNER}`)
const kubectl = (args: string, via?: string): Promise<string> => fleet.kubectl(`${AS_OWNER} ${args}`, via)
const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)

async function createShop(): Promise<void> {
  await fleet.kubectl('create namespace shop')
  await fleet.flotilla('user create owner --role admin -n shop >owner.kubeconfig')
}

async function play(incident: string, cause: () => Promise<unknown>): Promise<void> {
  const startMs = Date.now()
  await cause()
  periods.set(incident, { startMs, endMs: Date.now() })
}

async function get(host: string, path: string): Promise<number> {
  const { statusCode, body } = await request(`http://${fleet.address(host)}${path}`, { headers: { host: SITE } })
  await body.dump()
  // A proxy that does not know the site yet responds with 404.
  if (statusCode !== 404) sent.requests++
  if (statusCode >= 500) sent.errors++
  return statusCode
}

async function sendToEachHost(path: string, count: number, status: number): Promise<void> {
  for (let round = 0; round < count; round++) for (const host of HOSTS) assert.is(await get(host, path), status)
}

async function readSeries(kind: string, name: string, field: UsageField, via: string): Promise<number[]> {
  const query = new URLSearchParams({ kind, name, namespace: 'shop', since: evening })
  const { subjects }: UsageReport = JSON.parse(await kubectl(`get --raw '${USAGE_PATH}?${query}'`, via))
  return subjects.flatMap(({ series }) => series[field] ?? []).filter((value) => value !== null)
}

async function waitForClientCounts(servers: readonly string[]): Promise<void> {
  for (const server of servers) {
    const doCountsMatch = async (): Promise<boolean> => {
      const requests = sum(await readSeries('Ingress', 'web', 'requests', server))
      const errors = sum(await readSeries('Ingress', 'web', 'errors', server))
      if (requests === sent.requests && errors === sent.errors) return true
      throw new Error(`${requests} requests and ${errors} errors`)
    }
    await until(doCountsMatch, { what: `${JSON.stringify(sent)} on ${server}`, ...SLOW })
  }
}

async function readTimeline(flags = ''): Promise<TimelineEntry[]> {
  return JSON.parse(await fleet.flotilla(`status --since 12h -o json ${flags}`)).entries
}

/** Expects a finished entry that began during the incident. */
function expectEntry(entries: readonly TimelineEntry[], incident: string, pattern: RegExp): void {
  const { startMs = 0, endMs = 0 } = periods.get(incident) ?? {}
  const descriptions = entries
    .filter(({ start }) => Date.parse(start) >= startMs - TOLERANCE_MS && Date.parse(start) <= endMs)
    .filter(({ end }) => end !== undefined)
    .map(({ type, object, reason, summary, cause }) => `${type} ${object.name} ${reason}: ${summary}: ${cause}`)
  assert.match(descriptions.join('\n'), pattern, `${pattern} is not in ${JSON.stringify(entries, null, 1)}`)
}

test.after(async () => await fleet?.[Symbol.asyncDispose]())

step('a tenant serves a shop through every host', async () => {
  fleet = await startPowerFleet()
  await createShop()
  await flotilla(`apply -f ${join(import.meta.dirname, 'shop.yaml')} --wait`)
  await kubectl('expose deployment/web --port 8080')
  await kubectl(`create ingress web --rule '${SITE}/*=web:8080'`)
  for (const host of HOSTS) await until(async () => (await get(host, '/')) === 200, { what: host, ...SLOW })
  await sendToEachHost('/', 100, 200)
})

step('a Job runs and is deleted', async () => {
  await kubectl(`create job report --image ${IMAGE} -- echo 12 invoices sent`)
  await kubectl('wait job/report --for=condition=Complete --timeout=3m')
  await kubectl('delete job/report --cascade=foreground')
})

step('a leak ends in an OOM kill', async () => {
  await kubectl('exec deployment/worker -- sh -c "mkdir -p /tmp; touch /tmp/leak"')
  const wasKilled = async () => (await kubectl('get pods -l app=worker -o json')).includes('OOMKilled')
  await play('leak', () => until(wasKilled, { what: 'the OOM kill', ...SLOW }))
})

step('a bad deployment is reverted', async () => {
  await play('deployment', async () => {
    await kubectl('set env deployment/web RELEASE=bad')
    const hasFailed = async () => (await fleet.shell(`flotilla status ${AS_OWNER}`)).output.includes('code 3')
    await until(hasFailed, { what: 'the crash', ...SLOW })
    await kubectl('rollout undo deployment/web')
    await kubectl('rollout status deployment/web')
  })
})

step('a burst of requests fails', async () => {
  await play('burst', () => sendToEachHost('/cgi-bin/checkout', 70, 500))
  await sendToEachHost('/', 50, 200)
  await waitForClientCounts(HOSTS)
})

step('a host without power is named, and its usage stays visible', async () => {
  await play('power cut', async () => {
    await POWER_CUT.begin(fleet, 'host1')
    const isLost = async () => (await fleet.kubectl('get node host1')).includes('NotReady')
    await until(isLost, { what: 'the lost host', ...SLOW })

    const { output } = await fleet.shell(`flotilla logs namespace/shop --since 12h ${AS_OWNER}`)
    assert.match(output, 'payment gateway')
    assert.match(output, 'host1')
    assert.not.match(output, 'cache size')
    assert.ok(Math.max(...(await readSeries('Deployment', 'worker', 'memory', 'host2'))) > 100 * MIB)
    assert.is(await get('host3', '/'), 200)
    await waitForClientCounts(['host2', 'host3'])

    await POWER_CUT.end(fleet, 'host1')
    await fleet.waitUntilBack()
    await kubectl('rollout status deployment/worker', 'host2')
  })
})

step('after a restart, every server has the request counts of the client', async () => {
  const services = 'flotilla-server flotilla-controllers flotilla-agent'
  await Promise.all(HOSTS.map((host) => fleet.on(host, `systemctl restart ${services}`)))
  await fleet.waitUntilBack()
  await until(async () => (await get('host1', '/')) === 200, { what: 'the proxy of host1', ...SLOW })
  await waitForClientCounts(HOSTS)
})

step('the timeline shows when each incident happened, and why', async () => {
  const isOver = async () => (await readTimeline()).every(({ end }) => end !== undefined)
  await until(isOver, { what: 'the end of all problems', ...SLOW })
  console.log(await fleet.flotilla('status --since 12h'))
  const [all, own] = [await readTimeline(), await readTimeline(AS_OWNER)]
  for (const entries of [all, own]) {
    expectEntry(entries, 'leak', /^Problem worker OOMKilled/m)
    expectEntry(entries, 'deployment', /^Deployment web .*RELEASE/m)
    expectEntry(entries, 'deployment', /^Problem web .*code 3/m)
    expectEntry(entries, 'deployment', /^Deployment web RolledBack/m)
    expectEntry(entries, 'burst', /^Problem web .*\b210\b/m)
    expectEntry(entries, 'power cut', /^Problem worker .*host1/m)
  }
  expectEntry(all, 'power cut', /^Problem host1/m)
  expectEntry(all, 'power cut', /^Reboot host1/m)
  const foreign = own.filter(({ type, object }) => type !== 'Gap' && object.namespace !== 'shop')
  assert.equal(foreign, [])
})

step('the logs of deleted pods and the usage explain the incidents', async () => {
  assert.match(await flotilla('logs job/report --since 12h'), '12 invoices sent')
  assert.match(await flotilla('logs deployment/worker --since 12h'), 'cache size 100 MiB')
  assert.match(await flotilla('logs deployment/web --since 12h --grep fatal'), 'column "price" does not exist')
  const failures = await flotilla("logs deployment/web --since 12h --grep 'gateway (timed|ran) out'")
  assert.is(failures.match(/checkout failed/g)?.length, 210)
  const beforeBurst = new Date(periods.get('burst')?.startMs ?? 0).toISOString()
  assert.not.match(await flotilla(`logs deployment/web --since 12h --until ${beforeBurst}`), 'checkout failed')
  assert.match(await flotilla('top deployments --since 12h'), /worker .* 1[0-2]\d MiB/)
  assert.match(await flotilla('top ingresses --since 12h'), new RegExp(`web .* ${sent.requests} +${sent.errors}`))
})

step("the tenant's console shows the night at desktop and phone width", async () => {
  await using browser = await openBrowser()
  for (const width of [1280, 390]) {
    await using server = await startFlotilla(['console'], join(fleet.hosts.directory, 'owner.kubeconfig'))
    const [, link = ''] = await server.waitForLine(/^console: (\S+)/)
    await using opened = await visit(browser, link, { width })
    const { page } = opened
    const see = (text: string | RegExp) => page.locator('main').getByText(text).first().waitFor()
    await page.getByRole('heading', { level: 1, name: /shop/ }).waitFor()
    for (const text of [SITE, /out of memory/, /code 3/, /rolled back/, /210 of/, /host1/]) await see(text)
    await page.locator('.usage-legend', { hasText: new RegExp(`all\\s*${sent.requests}`) }).waitFor()
    await see('<img src=x onerror=alert(1)>')
    await page.getByLabel('Search the logs').fill('fatal')
    await page.keyboard.press('Enter')
    await see('column "price" does not exist')
    assert.is(await page.evaluate('document.documentElement.scrollWidth'), width)
    assert.equal(await findViolations(page), [])
    assert.equal(opened.complaints, [])
  }
})

step('a new namespace with the same name inherits no history', async () => {
  await fleet.flotilla('user remove owner')
  await fleet.kubectl('delete namespace shop')
  await createShop()
  const { output } = await fleet.shell(`flotilla logs namespace/shop --since 12h ${AS_OWNER}`)
  assert.not.match(output, /fatal|cache size|checkout|invoices/)
  assert.not.match(await flotilla('status --since 12h'), /web|worker/)
  assert.equal(await readSeries('Ingress', 'web', 'requests', 'host1'), [])
  assert.equal(await readSeries('Deployment', 'worker', 'memory', 'host1'), [])
})

test.run()
