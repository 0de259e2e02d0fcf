/** Measures the outage of a site whose host leads its database, etcd and the controllers. */
import { gatherLeaders } from '../faults/failover/site/leaders.ts'
import { findLostOrders, loseHost, POWER_CUT, waitUntilRedundant } from '../faults/failover/site/outage.ts'
import { SITE_REQUIREMENTS, startSite } from '../faults/failover/site/setup.ts'
import { requirement } from '../support/requirements.ts'
import { atMost, type BenchmarkOutput, type Settings } from './harness/figure.ts'
import { rounds } from './harness/rounds.ts'

const ORDERS_SUCCEED = atMost(45)
const RECORD_GONE = atMost(20)
const METHOD =
  'the site runs on three installed hosts with the default lease, which are namespaces of this host with disks of ' +
  'their own; the host that leads Patroni, etcd and the controllers loses its link and its unflushed writes; a client ' +
  'resolves the name at Knot, and places 4 orders a second over HTTPS'

export async function measureSiteOutage({ quick, report }: Settings): Promise<BenchmarkOutput> {
  const obstacle = quick ? 'the run is quick' : SITE_REQUIREMENTS.map((name) => requirement(name)).find(Boolean)
  if (obstacle) return { figures: [], notes: [`the outage of a site was not measured: ${obstacle}`] }

  report('installing three hosts with a site and its database')
  await using site = await startSite()
  let lostHost: string | undefined
  const figures = await rounds(3, 0, async (collect) => {
    if (lostHost) await POWER_CUT.end(site.fleet, lostHost)
    await waitUntilRedundant(site)
    lostHost = await gatherLeaders(site.fleet)
    await waitUntilRedundant(site)
    report(`cutting the power of ${lostHost}`)
    const { ordersMs, recordMs } = await loseHost(site, lostHost, POWER_CUT)
    const lostOrders = await findLostOrders(site)
    collect.add('flotilla', 'power cut → orders succeed through the other hosts', 's', ordersMs / 1_000, ORDERS_SUCCEED)
    collect.add('flotilla', "power cut → the host's DNS record is gone", 's', recordMs / 1_000, RECORD_GONE)
    collect.add('flotilla', 'acknowledged orders that were lost', 'events', lostOrders.length, atMost(0))
  })
  return { figures, notes: [METHOD] }
}
