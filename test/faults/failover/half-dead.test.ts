// deadline: 5400 s
/**
 * A host of the database fails partly, and no command repairs anything until the site has recovered.
 * FLOTILLA_TEST_ROWS selects rows, and each prints its figures. `npm run bench -- failover` judges the times.
 */
import { loadavg } from 'node:os'
import * as assert from 'uvu/assert'
import { labNames } from '../../../bin/lab/names.ts'
import { dropFrames } from '../../support/lab/lab-network-faults.ts'
import { slowDownLinks } from '../../support/lab/slow-links.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { HOSTS } from '../power/fleet.ts'
import { isSelected } from '../small-hosts/rows.ts'
import { endureFault, PARTIAL_FAULTS, VICTIMS } from './site/half-dead.ts'
import { findPrimary, findSynchronousStandby } from './site/leaders.ts'
import { findLostOrders, hasFailed, observeUntil, waitUntilRedundant } from './site/outage.ts'
import { NAMESPACE, SITE_REQUIREMENTS, type Site, startSite } from './site/setup.ts'

/** Twice the time after which a primary hands over. */
const TEMPTATION_MS = 30_000
const DEGRADATION_MS = 90_000
const HOGS = 8

const test = suiteOf('a site with a half-dead host', { needs: [...SITE_REQUIREMENTS, 'python'] })
let site: Site

test.before(async () => {
  site = await startSite()
})
test.after(async () => await site?.[Symbol.asyncDispose]())

/** Preserves the state of a failed row, which later rows change. */
async function printSiteState(): Promise<void> {
  const commands = [
    'status',
    'status --since 10m',
    `get pods -n ${NAMESPACE} -o wide`,
    ...HOSTS.map((_, index) => `logs pod/pg-${index} -n ${NAMESPACE} --tail 80`),
  ]
  for (const command of commands) {
    const { output } = await site.fleet.shell(`flotilla ${command}`)
    console.error(`$ flotilla ${command}\n${output}`)
  }
}

function row(title: string, run: () => Promise<void>): void {
  if (!isSelected(title)) return
  test(title, async () => {
    try {
      await run()
    } catch (error) {
      await printSiteState().catch(console.error)
      throw error
    }
  })
}

for (const fault of PARTIAL_FAULTS)
  for (const victim of VICTIMS)
    row(`${fault.name} on the host of the ${victim}`, async () => {
      const { timeline, ...effect } = await endureFault(site, fault, victim)
      console.log(new Date().toISOString(), fault.name, victim, `load ${loadavg()[0]}`, effect)
      assert.equal(effect.lostOrders, [])
      assert.ok(effect.cause, `the timeline does not name the cause:\n${timeline}`)
    })

/** Changes whenever a pod is replaced or restarts. */
function listPods(): Promise<string> {
  const line = '{.metadata.uid} {.status.containerStatuses[0].restartCount}{"\\n"}'
  return site.fleet.kubectl(`get pods -n ${NAMESPACE} -o jsonpath='{range .items[*]}${line}{end}'`)
}

/** `disturb` returns when the disturbance has ended. */
async function expectSamePrimary(disturb: () => Promise<void>): Promise<void> {
  await waitUntilRedundant(site)
  const primary = await findPrimary(site.fleet)
  const countRestarts = () =>
    site.fleet.kubectl(`get pod ${primary.pod} -n ${NAMESPACE} -o jsonpath={.status.containerStatuses[0].restartCount}`)
  const restarts = await countRestarts()
  await disturb()
  await waitUntilRedundant(site)
  assert.equal(await findPrimary(site.fleet), primary)
  assert.is(await countRestarts(), restarts)
  assert.equal(await findLostOrders(site), [])
}

/** No pod moves or restarts, no address is withdrawn, and no order fails. */
function expectNoFailover(degrade: () => Promise<AsyncDisposable>): Promise<void> {
  return expectSamePrimary(async () => {
    const pods = await listPods()
    const startMs = performance.now()
    {
      await using _ = await degrade()
      const hasEnded = async (): Promise<boolean> => {
        const isWithdrawn = (await site.client.resolve()).length < HOSTS.length
        return isWithdrawn || site.client.ordersSince(startMs + DEGRADATION_MS).length > 0
      }
      await until(hasEnded, { what: 'the end of the observation', timeoutMs: 2 * DEGRADATION_MS })
      assert.is((await site.client.resolve()).length, HOSTS.length)
    }
    assert.is(await listPods(), pods)
    assert.equal(site.client.ordersSince(startMs).filter(hasFailed), [])
  })
}

row('nothing fails over with a round trip of 90 ms and 2% loss', () =>
  expectNoFailover(async () => {
    const { hosts } = site.fleet
    const machines = HOSTS.map((name) => hosts.machine(name))
    return slowDownLinks(await labNames(hosts.dataDir), machines, { roundTripMs: 90, loss: 0.02 })
  }),
)

row("nothing fails over with a CPU hog on the primary's host", () =>
  expectNoFailover(async () => {
    const { fleet } = site
    const { host } = await findPrimary(fleet)
    const spin = `for i in $(seq ${HOGS}); do while :; do :; done & done; wait`
    await fleet.on(host, `systemd-run --collect --unit hog sh -c '${spin}'`)
    return { [Symbol.asyncDispose]: async () => void (await fleet.on(host, 'systemctl stop hog')) }
  }),
)

row('the primary stays when no member reaches another', () =>
  expectSamePrimary(async () => {
    const names = await labNames(site.fleet.hosts.dataDir)
    const addresses = `{ ${HOSTS.map((name) => site.fleet.address(name)).join(', ')} }`
    await dropFrames(names, [`ip saddr ${addresses} ip daddr ${addresses} ip protocol udp`])
    try {
      await observeUntil(site, performance.now() + TEMPTATION_MS)
      assert.ok((await site.client.resolve()).length > 0)
      assert.ok(await site.fleet.kubectl(`get endpoints web -n ${NAMESPACE} -o jsonpath={.subsets[*].addresses}`))
    } finally {
      await dropFrames(names, [])
    }
  }),
)

row('the primary stays when its successor is as slow', () =>
  expectSamePrimary(async () => {
    const members = [await findPrimary(site.fleet), await findSynchronousStandby(site.fleet)]
    // Hung disks on two hosts would also stop etcd, and with it every election.
    const signal = (name: string) => Promise.all(members.map(({ pod }) => signalWriteProbe(pod, name)))
    await signal('STOP')
    try {
      await observeUntil(site, performance.now() + TEMPTATION_MS)
    } finally {
      await signal('CONT')
    }
  }),
)

/** A probe whose session is stopped waits as it would for a slow disk. */
async function signalWriteProbe(pod: string, signal: string): Promise<void> {
  const findProbe = "SELECT pid FROM pg_stat_activity WHERE application_name = 'probe'"
  const pid = await site.fleet.kubectl(`exec -q -n ${NAMESPACE} ${pod} -- psql -U postgres -Atc "${findProbe}"`)
  await site.fleet.kubectl(`exec -q -n ${NAMESPACE} ${pod} -- sh -c 'kill -${signal} ${pid}'`)
}

test.run()
