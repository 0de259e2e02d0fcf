// deadline: 3000 s
/** Hosts fail under a site and its replicated database. No command repairs anything. */
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { HOSTS } from '../power/fleet.ts'
import { ORDER_INTERVAL_MS } from './site/client.ts'
import { findPrimary, findSynchronousStandby, gatherLeaders, listRoles } from './site/leaders.ts'
import {
  type Fault,
  findLostOrders,
  hasFailed,
  loseHost,
  PARTITION,
  POWER_CUT,
  waitForRecords,
  waitUntilRedundant,
} from './site/outage.ts'
import { NAMESPACE, SITE_REQUIREMENTS, type Site, startSite } from './site/setup.ts'

const CONTROL_PLANE_OUTAGE_MS = 300_000
const PROBATION_MS = 120_000
const REBOOTS_TIMEOUT_MS = 900_000
/** A planned change of the primary must not cost more orders than the manual allows for its loss: those of 30 s. */
const MAX_FAILED_ORDERS_PER_REBOOT = 30_000 / ORDER_INTERVAL_MS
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

step('a rolling reboot withdraws each host from DNS before it stops', async () => {
  const { fleet } = site
  const listBoots = () => HOSTS.map((host) => fleet.hosts.machine(host).bootId())
  const firstBoots = listBoots()
  await fleet.apply({ apiVersion: 'flotilla.dev/v1', kind: 'UpdatePolicy', metadata: { name: 'all' }, spec: {} })
  const errors = await expectNoLostOrder(async () => {
    await fleet.flotilla(`reboot ${HOSTS.join(' ')}`)
    const haveRebooted = () => listBoots().every((boot) => boot !== undefined && !firstBoots.includes(boot))
    await until(haveRebooted, { what: 'every host has rebooted', timeoutMs: REBOOTS_TIMEOUT_MS })
  })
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
