// deadline: 120 s
/** Managed etcd from one to three servers: bootstrap, join, failure and removal under eight concurrent writers. */
import * as assert from 'uvu/assert'
import { EndpointSlice } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { runCommand } from '../../support/clients/cli.ts'
import {
  admittedByToken,
  etcdPid,
  isRunning,
  joinByUrl,
  joinServer,
  memberNotes,
  restartFromDataDir,
  startFirst,
  startWriters,
  type Writers,
} from '../../support/etcd/managed-etcd.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { flotilla, type Product } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until, untilMatches } from '../../support/until.ts'
import { within } from '../../support/within.ts'

// No other test can take the ports of a member that is restarting.
moveToOwnNetwork()

const servers: Product[] = []
const targets: (ApiClient | undefined)[] = []
let writers: Writers
const test = suiteOf('managed etcd: from one machine to three', { needs: ['etcd'] })
const step = scenario(test)

function put(at: number, server: Product): void {
  servers[at] = server
  targets[at] = server.admin
}

const server = (at: number): Product => servers[at] as Product

test.before(async () => {
  put(0, await startFirst())
  writers = startWriters(targets)
})

test.after(async () => {
  await writers?.stop()
  // They would wait for each other's quorum; another test covers shutdown.
  for (const { admin, process: running } of servers) {
    await admin.close()
    await running.crash()
  }
})

async function moreWrites(count: number): Promise<void> {
  const enough = writers.acknowledged + count
  await until(() => writers.acknowledged >= enough, { what: `${count} more writes`, timeoutMs: 15_000 })
}

interface Listed {
  readonly name: string
  readonly role: string
  readonly answers: boolean
}

async function members(): Promise<readonly Listed[]> {
  const { stdout, stderr } = await runCommand(['cluster', 'members', '-o', 'json'], server(0))
  if (stdout === '') throw new Error(stderr)
  return JSON.parse(stdout)
}

/** A report lacks the leader during an election, and if the leader responds late. */
function untilRoles(expected: string): Promise<void> {
  const roles = async () => String((await members()).map(({ role }) => role).toSorted())
  return untilMatches(roles, new RegExp(`^${expected}$`), { timeoutMs: 15_000 })
}

step('two servers join concurrently, one with a token, without blocking writes', async () => {
  await moreWrites(20)
  const byToken = await writers.throttleDuring(admittedByToken(server(0)))
  writers.takeLongestGapMs()
  const joined = await Promise.all([joinServer(byToken), joinByUrl(server(0))])
  for (const [i, each] of joined.entries()) put(i + 1, each)
  const gapMs = writers.takeLongestGapMs()
  await moreWrites(20)
  await untilRoles('leader,member,member')
  assert.equal(
    servers.map(({ dataDir }) => memberNotes(dataDir).phase),
    ['member', 'member', 'member'],
  )
  console.log(`joined after ${joined.map(({ readyAfterMs }) => Math.round(readyAfterMs))} ms, longest gap ${gapMs} ms`)
})

for (const at of [0, 1, 2])
  step(`server ${at + 1} of 3 is killed with its etcd: writes continue, and it rejoins`, async () => {
    const { dataDir } = server(at)
    const pid = etcdPid(dataDir)
    await moreWrites(20)
    writers.takeLongestGapMs()
    targets[at] = undefined
    await server(at).process.crash()
    await moreWrites(50)
    const gapMs = writers.takeLongestGapMs()
    await until(() => !isRunning(pid), { what: 'the end of its etcd', timeoutMs: 2_000 })
    put(at, await writers.throttleDuring(restartFromDataDir(dataDir)))
    console.log(`longest gap ${gapMs} ms`)
  })

step('every acknowledged write is on every server', async () => {
  await moreWrites(20)
  await writers.stop()
  for (const { admin } of servers) await writers.check(admin)
})

step('a crashed etcd is restarted by its server', async () => {
  const { dataDir } = server(1)
  const before = etcdPid(dataDir)
  process.kill(before, 'SIGKILL')
  await until(() => etcdPid(dataDir) !== before, { what: 'another etcd' })
  await until(async () => (await members()).every(({ answers }) => answers), {
    what: 'three that answer',
    timeoutMs: 15_000,
  })
})

step('live servers are published to agents and as endpoints of the kubernetes Service', async () => {
  const portsOf = async (name: string) => {
    const { items } = await server(0).admin.list(EndpointSlice, { namespace: 'default' })
    const slices = items.filter(({ metadata }) => metadata.name === name || metadata.name.startsWith(`${name}-`))
    return slices.flatMap(({ ports = [] }) => ports.map(({ port }) => String(port))).toSorted()
  }
  const portOf = ({ endpoints }: Product) => new URL(endpoints.api ?? '').port
  for (const service of ['flotilla', 'kubernetes'])
    await until(async () => String(await portsOf(service)) === String(servers.map(portOf).toSorted()), {
      what: `all three announced as ${service}, and none that was before`,
      timeoutMs: 15_000,
    })
  // A Service named `flotilla` belongs to a user and must not get these endpoints by accident.
  const labelSelector = 'kubernetes.io/service-name=flotilla'
  assert.equal((await server(0).admin.list(EndpointSlice, { namespace: 'default', labelSelector })).items, [])
})

step('a member is removed only if the quorum survives, and its server stops', async () => {
  const { name } = memberNotes(server(2).dataDir)
  assert.match((await flotilla(['cluster', 'remove', 'nobody'], server(0))).stderr, /member nobody not found; members/)
  const remove = async () => {
    const { code, stdout, stderr } = await runCommand(['cluster', 'remove', name], server(0))
    assert.is(code, 0, stderr)
    return stdout
  }
  // etcd refuses a removal until the member that restarted has been connected for five seconds.
  const stdout = await until(remove, { what: 'the removal', timeoutMs: 15_000 })
  assert.is(stdout, `${name} removed from the cluster\n`)
  // The one that left may have been the leader: the others elect another one.
  await untilRoles('leader,member')
  await within(30_000, server(2).process.exited, 'the exit of the removed server')
  await writers.check(server(1).admin)
  const pid = etcdPid(server(1).dataDir)
  await server(1).process.crash()
  await until(() => !isRunning(pid), { what: 'the exit of its etcd' })
  const refused = await flotilla(['cluster', 'remove', memberNotes(server(0).dataDir).name], server(0))
  assert.is(refused.code, 1)
  assert.match(refused.stderr, /was not removed: of the 1 remaining members, a quorum of 1 must respond/)
})

test.run()
