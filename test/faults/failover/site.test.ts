// deadline: 3000 s
/** Hosts fail under a site and its replicated database. No command repairs anything. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { HOSTS } from '../power/fleet.ts'
import { ORDER_INTERVAL_MS } from './site/client.ts'
import { findPrimary, findSynchronousStandby, gatherLeaders, listRoles } from './site/leaders.ts'
import {
  declareRepaired,
  type Fault,
  findLongestPauseMs,
  findLostOrders,
  hasFailed,
  loseHost,
  PARTITION,
  POWER_CUT,
  rebootAllHosts,
  waitForRecords,
  waitUntilRedundant,
} from './site/outage.ts'
import { SITE } from './site/resolver.ts'
import { NAMESPACE, SITE_REQUIREMENTS, type Site, startSite } from './site/setup.ts'

const CONTROL_PLANE_OUTAGE_MS = 300_000
const PROBATION_MS = 120_000
/** Each host may be the primary's when it reboots, and a switchover may fail the orders of 5 s. */
const MAX_FAILED_ORDERS_PER_REBOOT = 5_000 / ORDER_INTERVAL_MS
/** The application again, with the default strategy and no second replica. */
const SINGLE_PAGE = readFileSync(join(import.meta.dirname, 'site/app/web.yaml'), 'utf8')
  .replaceAll('web', 'page')
  .replace('replicas: 3', 'replicas: 1')
const STATUS_TIMEOUT_MS = 120_000

const test = suiteOf('a site that loses its hosts', { needs: SITE_REQUIREMENTS })
const step = scenario(test)
let site: Site

/** Checks that a disruption loses no order and never empties the name. Returns the error of each failed order. */
async function expectNoLostOrder(disrupt: () => Promise<void>): Promise<string[]> {
  const startMs = performance.now()
  await disrupt()
  await waitUntilRedundant(site)
  const orders = site.client.ordersSince(startMs)
  const failures = orders.filter(hasFailed)
  const errors = failures.map(({ error }) => String(error))
  console.log(`${new Date().toISOString()} ${failures.length} of ${orders.length} orders failed`, new Set(errors))
  assert.equal(await findLostOrders(site), [])
  const unresolved = failures.filter(({ address }) => address === undefined)
  assert.equal(unresolved, [])
  return errors
}

async function survive(host: string, fault: Fault): Promise<void> {
  const roles = await listRoles(site.fleet, host)
  console.log(`${new Date().toISOString()} ${fault.name} of ${host}, which leads ${roles.join(', ') || 'nothing'}`)
  await expectNoLostOrder(async () => {
    console.log(await loseHost(site, host, fault))
    assert.equal(await findLostOrders(site), [])
    const returnMs = performance.now()
    await fault.end(site.fleet, host)
    await site.fleet.waitUntilBack()
    await waitForRecords(site, HOSTS)
    assert.ok(performance.now() - returnMs >= PROBATION_MS, `${host} was published before it had proved stable`)
    await declareRepaired(site.fleet)
  })
}

test.after(async () => await site?.[Symbol.asyncDispose]())

step('a tenant serves the site over HTTPS, under a name that has all three hosts', async () => {
  site = await startSite()
  await waitUntilRedundant(site)
})

step('a client that has reached a standby is disconnected, so that it can find the primary', async () => {
  const { pod } = await findPrimary(site.fleet)
  const standby = pod === 'pg-0' ? 'pg-1' : 'pg-0'
  const query = `psql -h ${standby}.pg-members -c 'SELECT pg_sleep(60)'`
  const { output } = await site.fleet.shell(`flotilla exec deployment/web -n ${NAMESPACE} -- ${query}`)
  assert.match(output, 'terminating connection')
})

step('a rolling reboot fails no request for a page, and few orders', async () => {
  const { fleet, client } = site
  await fleet.flotilla(`apply -n ${NAMESPACE} -f ${fleet.write('page.yaml', SINGLE_PAGE)} --wait`)
  await fleet.flotilla(`expose deployment/page -n ${NAMESPACE} --host ${SITE} --path /single`)
  using ofThreeReplicas = client.startVisitor('/about')
  using ofOneReplica = client.startVisitor('/single')
  const startMs = performance.now()
  const errors = await expectNoLostOrder(() => rebootAllHosts(site))
  console.log(`the longest pause in orders was ${Math.round(findLongestPauseMs(client.ordersSince(startMs)))} ms`)
  for (const visitor of [ofThreeReplicas, ofOneReplica]) {
    const requests = visitor.ordersSince(startMs)
    assert.ok(requests.length > 0)
    assert.equal(requests.filter(hasFailed), [])
  }
  // The application fails or waits while the primary changes. Any other error is that of a proxy or its host.
  const proxyErrors = errors.filter((error) => !/^status 500|no answer$/.test(error))
  assert.equal(proxyErrors, [])
  const limit = HOSTS.length * MAX_FAILED_ORDERS_PER_REBOOT
  assert.ok(errors.length <= limit, `${errors.length} orders failed during the reboots; the limit is ${limit}`)
})

step('a power cut of all hosts loses no order', async () => {
  await expectNoLostOrder(async () => {
    await site.fleet.cut()
    await site.fleet.boot()
  })
})

step('no order fails in five minutes without a control plane', async () => {
  const { fleet, client } = site
  const primary = await findPrimary(fleet)
  const controlPlane = (verb: string) =>
    Promise.all(HOSTS.map((host) => fleet.on(host, `systemctl ${verb} flotilla-server flotilla-controllers`)))
  const errors = await expectNoLostOrder(async () => {
    await controlPlane('stop')
    const endMs = performance.now() + CONTROL_PLANE_OUTAGE_MS
    const hasElapsed = () => client.ordersSince(endMs).length > 0
    await until(hasElapsed, { what: 'five minutes of orders', timeoutMs: 2 * CONTROL_PLANE_OUTAGE_MS })
    await controlPlane('start')
  })
  assert.equal(errors, [])
  assert.equal(await findPrimary(fleet), primary)
})

for (const fault of [PARTITION, POWER_CUT])
  step(`a ${fault.name} of each host loses no order, and the host rejoins`, async () => {
    const leader = await gatherLeaders(site.fleet)
    await waitUntilRedundant(site)
    assert.equal(await listRoles(site.fleet, leader), ['database', 'etcd', 'controllers'])
    for (const host of new Set([leader, ...HOSTS])) await survive(host, fault)
  })

step("commits resume after a power cut of the synchronous standby's host", async () => {
  const { host } = await findSynchronousStandby(site.fleet)
  await survive(host, POWER_CUT)
})

step('status finds no problem afterward', async () => {
  await until(() => site.fleet.flotilla('status'), { what: 'a healthy fleet', timeoutMs: STATUS_TIMEOUT_MS })
})

test.run()
