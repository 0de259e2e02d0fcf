// deadline: 1500 s
/** Injects the fault of each troubleshooting procedure into one fleet, and repairs it with the page's commands. */
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { removeTempDirs } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { findPrimary, findSynchronousStandby } from '../failover/site/leaders.ts'
import {
  findLostOrders,
  hasFailed,
  POWER_CUT,
  waitForRecords,
  waitForReplication,
  waitForSteadyOrders,
} from '../failover/site/outage.ts'
import { SITE_REQUIREMENTS } from '../failover/site/setup.ts'
import { preparePowerFleet } from '../power/fleet.ts'
import { downloadPatroni } from './images.ts'
import { type Incident, startIncident } from './incident.ts'

await preparePowerFleet(downloadPatroni)
const test = suiteOf('the troubleshooting procedures', { needs: [...SITE_REQUIREMENTS, 'rclone'] })
const step = scenario(test)
const SLOW = { timeoutMs: 60_000 }
/** Two seconds of orders, which reach every address. */
const OUTAGE_ORDERS = 8
const MEMBERS = ['pg-0', 'pg-1', 'pg-2']
/** Reserves the space down to 1,200 MiB, and then writes until it is stopped. */
const RUNAWAY_EXPORT = `mkdir /uploads/tmp; cd /uploads/tmp
fallocate -l $(($(df -Pm . | awk "END {print \\$4}") - 1200))M export-1.part
while dd if=/dev/zero bs=1M count=8; do sleep 0.2; done >export-2.part 2>/dev/null </dev/null &`
/** The first command is fast, and the second takes what remains. Both end with ENOSPC. */
const FORGOTTEN_DUMP = `cd /var/tmp; fallocate --length 1T old-dump.sql
dd if=/dev/zero of=old-dump.sql bs=4k oflag=append conv=notrunc || true`

let incident: Incident

const address = (host: string): string => incident.site.fleet.address(host)

async function waitForFailingOrders(): Promise<void> {
  const sinceMs = performance.now()
  const isDown = (): boolean => {
    const latest = incident.site.client.ordersSince(sinceMs).slice(-OUTAGE_ORDERS)
    return latest.length === OUTAGE_ORDERS && latest.every(hasFailed)
  }
  await until(isDown, { what: 'all orders fail', ...SLOW })
}

async function waitForFailingPosts(): Promise<void> {
  await until(async () => !(await incident.blog.post()), { what: 'the blog refuses a post', ...SLOW })
}

/** Both sites take writes and have all that they ever acknowledged, and the page's own check passes. */
async function confirmRepair(): Promise<void> {
  const { site, blog } = incident
  await until(() => blog.post(), { what: 'the blog stores a post', ...SLOW })
  await waitForSteadyOrders(site)
  assert.equal(await findLostOrders(site), [])
  await incident.follow('Confirm the repair', { '10.0.0.1': address('host1') })
}

function findMemberOn(host: string): Promise<string> {
  const selection = `-l app=pg --field-selector spec.nodeName=${host}`
  return incident.run(`kubectl get pods -n shop ${selection} -o jsonpath='{.items[0].metadata.name}'`)
}

function countOrders(member: string): Promise<string> {
  return incident.run(`kubectl exec -q -n shop ${member} -- psql -U app -Atc 'SELECT count(*) FROM orders'`)
}

/** Leaves a member as the asynchronous standby, which Patroni does not promote by itself. */
async function demote(member: string): Promise<void> {
  const { site } = incident
  const isAsynchronous = async (): Promise<boolean> => {
    await waitForReplication(site)
    const candidates = [await findPrimary(site.fleet), await findSynchronousStandby(site.fleet)]
    if (candidates.every(({ pod }) => pod !== member)) return true
    await incident.run(`flotilla restart pod/${member} -n shop`)
    return false
  }
  await until(isAsynchronous, { what: `${member} is the asynchronous standby`, ...SLOW })
}

test.after(async () => {
  await incident?.[Symbol.asyncDispose]()
  removeTempDirs()
})

step('a shop and a blog serve their clients', async () => {
  incident = await startIncident()
  await until(() => incident.blog.post(), { what: 'the first post', ...SLOW })
})

step('the site is down: a restart revives the application that hangs', async () => {
  for (const host of ['host1', 'host2', 'host3']) {
    const containers = 'docker ps --quiet --filter ancestor=orders:1'
    const pids = `${containers} | xargs -r docker inspect --format '{{.State.Pid}}'`
    await incident.site.fleet.on(host, `${pids} | xargs -r kill -STOP`)
  }
  await waitForFailingOrders()
  await incident.follow('The site is down')
  await confirmRepair()
})

step('a deployment went wrong: a rollback repairs the Compose project', async () => {
  await incident.blog.deploy('/upload')
  await waitForFailingPosts()
  await incident.follow('A Compose project')
  await confirmRepair()
})

step('a deployment went wrong: undo repairs the Deployment', async () => {
  await incident.run('kubectl set env deployment/web -n shop PGDATABASE=ap')
  await waitForFailingOrders()
  await incident.follow('Manifests and single changes')
  await confirmRepair()
})

step('a disk is full: the blog starts again when the files of its export are deleted', async () => {
  await incident.run(`flotilla compose -p blog exec -T web sh -c '${RUNAWAY_EXPORT}'`)
  await waitForFailingPosts()
  await incident.follow('A disk is full')
  await confirmRepair()
})

step("a disk is full: the blog stores posts again when the host's large file is deleted", async () => {
  await incident.site.fleet.on('host3', FORGOTTEN_DUMP)
  await waitForFailingPosts()
  await incident.follow('Files of the host')
  await confirmRepair()
})

step('no primary: the members elect one when elections are resumed', async () => {
  await waitForReplication(incident.site)
  const { pod } = await findPrimary(incident.site.fleet)
  const values = { 'pg-0': pod === 'pg-0' ? 'pg-1' : 'pg-0' }
  await incident.run(`flotilla exec pod/${pod} -n shop -- patronictl pause --wait`)
  await incident.run(`flotilla exec pod/${pod} -n shop -- pg_ctl stop --mode immediate`)
  await waitForFailingOrders()
  await incident.follow('The database has no primary', values)
  await waitForFailingOrders()
  await incident.follow('Resume elections', values)
  await confirmRepair()
})

step('no quorum: the fleet takes changes again when a second server runs', async () => {
  const { fleet } = incident.site
  // Unlike kubectl, this command tries every server, so it fails only for lack of a quorum.
  const namespace = JSON.stringify({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'change' } })
  const change = `timeout 20 flotilla apply -f ${fleet.write('change.json', namespace)}`
  for (const host of ['host2', 'host3']) await fleet.on(host, 'systemctl stop flotilla-server')
  assert.is.not((await fleet.shell(change)).code, 0)
  await incident.follow('There is no quorum or no primary')
  await incident.run(change)
  await fleet.on('host3', 'systemctl start flotilla-server')
  await confirmRepair()
})

step('a host is dead: its address is withdrawn, and a new host replaces it', async () => {
  const { site } = incident
  await incident.run('flotilla volume backup pvc/uploads -n blog')
  await waitForReplication(site)
  await POWER_CUT.begin(site.fleet, 'host3')
  await waitForFailingPosts()
  await Promise.all([site.fleet.createHost('host4'), incident.follow('A host is dead')])
  await waitForRecords(site, ['host1', 'host2'])
  await incident.follow('Replace the host')
  await confirmRepair()
  await waitForReplication(site)
})

step('no quorum and no primary: one server and an asynchronous standby recover the site', async () => {
  const { site } = incident
  const { fleet, client } = site
  const survivor = await findMemberOn('host1')
  const [firstLost = '', secondLost = ''] = MEMBERS.filter((member) => member !== survivor)
  await demote(survivor)
  await incident.run('flotilla volume backup pvc/uploads -n blog')

  // The page warns that the standby may lack the last commits, so let it receive them first.
  client.stop()
  const hasCaughtUp = async (): Promise<boolean> => (await countOrders(survivor)) === (await countOrders('service/pg'))
  await until(hasCaughtUp, { what: 'the last orders on the standby', ...SLOW })
  await Promise.all(['host2', 'host4'].map((host) => POWER_CUT.begin(fleet, host)))
  client.start()
  await Promise.all([waitForFailingOrders(), fleet.createHost('host5'), fleet.createHost('host6')])

  const hosts = { host5: 'host6', host4: 'host5', host3: 'host4' }
  await incident.follow('Only one server is left', { ...hosts, '10.0.0.1': address('host1') })
  await incident.follow('The database has no primary', { 'pg-0': survivor })
  await waitForFailingOrders()
  await incident.follow('Force an election', { 'pg-0': survivor })
  const claims = { 'data-pg-1': `data-${firstLost}`, 'data-pg-2': `data-${secondLost}` }
  await incident.follow('Rebuild the lost members', { ...claims, 'pod/pg-0': `pod/${survivor}` })
  await confirmRepair()
  incident.assertComplete()
})

test.run()
