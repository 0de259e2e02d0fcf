/** Measures how a site's customers experience a power cut, a half-dead host and a rolling reboot. */
import { endureFault, PARTIAL_FAULTS, VICTIMS } from '../faults/failover/site/half-dead.ts'
import { gatherLeaders } from '../faults/failover/site/leaders.ts'
import {
  declareRepaired,
  findLongestPauseMs,
  findLostOrders,
  hasFailed,
  loseHost,
  POWER_CUT,
  rebootAllHosts,
  waitUntilRedundant,
} from '../faults/failover/site/outage.ts'
import { SITE_REQUIREMENTS, type Site, startSite, TTL_SECONDS } from '../faults/failover/site/setup.ts'
import { requirement } from '../support/requirements.ts'
import { atMost, type BenchmarkOutput, type Figure, type Settings } from './harness/figure.ts'
import { rounds } from './harness/rounds.ts'

const ORDERS_SUCCEED = atMost(45)
const RECORD_GONE = atMost(20)
const PLANNED_PAUSE = atMost(5)
const METHOD =
  'the site runs on three installed hosts with the default lease, which are namespaces of this host with disks of ' +
  'their own; the host that leads Patroni, etcd and the controllers loses its link and its unflushed writes; a client ' +
  'resolves the name at Knot, and places 4 orders a second over HTTPS'
const PARTIAL_METHOD = `each partial fault lasts until the site has recovered; the client caches addresses for ${TTL_SECONDS} s`

export async function measureSiteOutage({ quick, report }: Settings): Promise<BenchmarkOutput> {
  const obstacle = quick ? 'the run is quick' : SITE_REQUIREMENTS.map((name) => requirement(name)).find(Boolean)
  if (obstacle) return { figures: [], notes: [`the outage of a site was not measured: ${obstacle}`] }

  report('installing three hosts with a site and its database')
  await using site = await startSite()
  const figures = [
    ...(await measureReboots(site, report)),
    ...(await measurePowerCuts(site, report)),
    ...(await measurePartialFaults(site, report)),
  ]
  return { figures, notes: [METHOD, PARTIAL_METHOD] }
}

function measureReboots(site: Site, report: Settings['report']): Promise<Figure[]> {
  return rounds(1, 0, async (collect) => {
    await waitUntilRedundant(site)
    report('rebooting all hosts')
    const startMs = performance.now()
    await rebootAllHosts(site)
    await waitUntilRedundant(site)
    const orders = site.client.ordersSince(startMs)
    const pauseSeconds = findLongestPauseMs(orders) / 1_000
    collect.add('flotilla', 'rolling reboot: the longest pause in orders', 's', pauseSeconds, PLANNED_PAUSE)
    collect.add('flotilla', 'rolling reboot: failed orders', 'events', orders.filter(hasFailed).length)
  })
}

function measurePartialFaults(site: Site, report: Settings['report']): Promise<Figure[]> {
  return rounds(1, 0, async (collect) => {
    for (const fault of PARTIAL_FAULTS)
      for (const victim of VICTIMS) {
        const title = `${fault.name} at the ${victim}`
        report(title)
        const { pauseMs, recoveryMs, lostOrders } = await endureFault(site, fault, victim)
        collect.add('flotilla', `${title}: the longest pause in orders`, 's', pauseMs / 1_000, ORDERS_SUCCEED)
        collect.add('flotilla', `${title} → no more orders fail`, 's', recoveryMs / 1_000, ORDERS_SUCCEED)
        collect.add('flotilla', 'acknowledged orders lost to a half-dead host', 'events', lostOrders.length, atMost(0))
      }
  })
}

function measurePowerCuts(site: Site, report: Settings['report']): Promise<Figure[]> {
  return rounds(3, 0, async (collect) => {
    await waitUntilRedundant(site)
    const lostHost = await gatherLeaders(site.fleet)
    await waitUntilRedundant(site)
    report(`cutting the power of ${lostHost}`)
    const { ordersMs, recordMs } = await loseHost(site, lostHost, POWER_CUT)
    const lostOrders = await findLostOrders(site)
    collect.add('flotilla', 'power cut → orders succeed through the other hosts', 's', ordersMs / 1_000, ORDERS_SUCCEED)
    collect.add('flotilla', "power cut → the host's DNS record is gone", 's', recordMs / 1_000, RECORD_GONE)
    collect.add('flotilla', 'acknowledged orders that were lost', 'events', lostOrders.length, atMost(0))
    await POWER_CUT.end(site.fleet, lostHost)
    await declareRepaired(site.fleet)
  })
}
