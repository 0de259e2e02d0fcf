// deadline: 900 s
/** Three installed servers and 30 agents on WireGuard. Needs two idle cores and 8 GB of memory. */
import * as assert from 'uvu/assert'
import { LEASE_EXPIRED } from '../../controllers/machine-lifecycle/plan.ts'
import { Pod, Subnet } from '../../crds/index.ts'
import { Event } from '../../crds/kubernetes/index.ts'
import {
  FLEET_REQUIREMENTS,
  type InstalledFleet,
  listUnhealthy,
  PODS_PER_MACHINE,
  runScript,
  startInstalledFleet,
} from '../bench/idle/fleet.ts'
import { listRequests, readApiCounts } from '../bench/idle/requests.ts'
import { suiteOf } from '../support/requirements.ts'
import { scenario } from '../support/scenario.ts'
import { until, untilMatches } from '../support/until.ts'

const MACHINES = 30
const PODS = MACHINES * PODS_PER_MACHINE
const WAIT = { timeoutMs: 60_000 }
const SAMPLE_MS = 30_000
/** A machine renews its Lease 30 times a minute. One request or event for each pair and renewal would add 900. */
const MAX_PER_MACHINE_AND_MINUTE = { requests: 45, watchEvents: 300 }

const test = suiteOf('a fleet of 30 machines', { needs: [...FLEET_REQUIREMENTS] })
const step = scenario(test)
let fleet: InstalledFleet

test.after(async () => await fleet?.[Symbol.asyncDispose]())

async function listPods(): Promise<Pod[]> {
  const { items } = await fleet.admin.list(Pod, { namespace: 'default' })
  return items.filter(({ metadata }) => !metadata.deletionTimestamp)
}

/** Waits until this many machines report that they have no session with `lostPeers` others. */
async function waitForSessions(machines: number, lostPeers: number): Promise<void> {
  const isReported = async (): Promise<boolean> => {
    const { items } = await fleet.admin.list(Subnet)
    return items.filter(({ status }) => status?.wireguard?.disconnected.length === lostPeers).length === machines
  }
  await until(isReported, { what: `${machines} machines with ${lostPeers} lost peers`, ...WAIT })
}

async function expectFullMesh(): Promise<void> {
  await waitForSessions(MACHINES, 0)
  const urls = (await listPods()).map(({ status }) => `http://${status?.podIP}/`)
  assert.is(urls.length, PODS)
  for (const host of fleet.hosts) {
    const request = (): Promise<string> =>
      runScript(host, `curl -sSI --fail-early -m 5 ${urls.join(' ')} | grep -c ^HTTP`)
    await untilMatches(request, new RegExp(`^${PODS}$`), WAIT)
  }
}

async function listLosses(): Promise<string[]> {
  const { items } = await fleet.admin.list(Event)
  const losses = items.filter(({ reason }) => reason === LEASE_EXPIRED)
  return losses.map(({ involvedObject, firstTimestamp, count }) => `${involvedObject.name} ${firstTimestamp} ${count}`)
}

step('all machines join, and each reaches every pod', async () => {
  fleet = await startInstalledFleet(MACHINES, console.log)
  await expectFullMesh()
})

test('with the default lease, no machine was declared lost while the fleet started', async () => {
  assert.equal(await listLosses(), [])
})

async function expectIdleBudget(): Promise<true> {
  const before = await readApiCounts(fleet)
  const endMs = Date.now() + SAMPLE_MS
  await until(() => Date.now() > endMs, { what: 'the end of the sample', ...WAIT })
  const after = await readApiCounts(fleet)
  const machineMinutes = (MACHINES * (after.seconds - before.seconds)) / 60
  const requests = listRequests(before, after)
  const requestRate = requests.reduce((total, { count }) => total + count, 0) / machineMinutes
  const eventRate = (after.watchEvents - before.watchEvents) / machineMinutes
  assert.ok(requestRate > 0 && requestRate < MAX_PER_MACHINE_AND_MINUTE.requests, JSON.stringify(requests))
  assert.ok(eventRate > 0 && eventRate < MAX_PER_MACHINE_AND_MINUTE.watchEvents, `${eventRate} events`)
  return true
}

step('the requests and watch events of the idle fleet stay within a budget per machine', async () => {
  // The first sample can include the last writes of the pods' start.
  await until(expectIdleBudget, { what: 'an idle sample', timeoutMs: SAMPLE_MS })
})

step('when a machine fails and returns, only its own pods are replaced', async () => {
  const pods = await listPods()
  // The spread is only a preference, so a machine may have no pod.
  const lost = fleet.hosts.findLast(({ name }) => pods.some(({ spec }) => spec.nodeName === name))
  assert.ok(lost)
  const survivors = fleet.hosts.filter((host) => host !== lost).map(({ name }) => name)
  const unaffected = pods.filter(({ spec }) => spec.nodeName !== lost.name)

  await lost.kill()
  await until(async () => (await fleet.web.readyOn(survivors)) === PODS, { what: 'the replacements', ...WAIT })
  await waitForSessions(MACHINES - 1, 1)
  assert.equal(await listUnhealthy(fleet.admin), [lost.name])

  await lost.start()
  await until(async () => (await listUnhealthy(fleet.admin)).length === 0, { what: 'its return', ...WAIT })
  await expectFullMesh()
  const remaining = new Set((await listPods()).map(({ metadata }) => metadata.name))
  for (const { metadata } of unaffected) assert.ok(remaining.has(metadata.name), `${metadata.name} was replaced`)
})

test.run()
