// deadline: 90 s
/** High availability with three servers: agents and controllers fail over when the server in their kubeconfig is killed. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { MACHINES_GROUP, machineUser } from '../../../crds/access/identity.ts'
import { Lease } from '../../../crds/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { joinServer, startFirst } from '../../support/etcd/managed-etcd.ts'
import type { RunningProcess } from '../../support/processes/process.ts'
import { type Product, startFlotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('agents and controllers with three servers', { needs: ['etcd'] })
const NAME = 'box'
const LEASE_MS = 8_000
const WAIT_OPTIONS = { timeoutMs: 30_000 }
const content = '[Service]\nExecStart=/bin/sleep infinity\n'
const [agentDir, controllersDir] = [tempDir(), tempDir()]
let servers: Product[] = []
let agent: RunningProcess
let controllers: RunningProcess
/** A client of a server that is not killed. */
let admin: ApiClient
let killed: Promise<unknown> | undefined

test.before(async () => {
  const first = await startFirst()
  servers = [first, ...(await Promise.all([joinServer(first.kubeconfig), joinServer(first.kubeconfig)]))]
  admin = (servers[1] as Product).admin
  controllers = await startFlotilla(
    ['controllers', '--kubeconfig', first.kubeconfig, '--data-dir', controllersDir],
    first.kubeconfig,
  )
  await writeMachineKubeconfig(first)
  agent = await startAgent()
})

test.after(async () => {
  const { items } = await admin.list(Unit)
  for (const { metadata } of items) await admin.delete(Unit, metadata.name)
  await until(async () => (await admin.list(Unit)).items.length === 0, { what: 'the units gone', ...WAIT_OPTIONS })
  for (const helper of [agent, controllers]) await helper?.stop()
  for (const server of servers) {
    await server.admin.close()
    await server.process.crash()
  }
})

/** A kubeconfig with a machine's permissions and one server. */
async function writeMachineKubeconfig({ dataDir, endpoints }: Product): Promise<void> {
  const pki = await openPki(dataDir)
  const user = machineUser(NAME)
  const names = { dnsNames: [`machine-${NAME}`], ipAddresses: ['127.0.0.1'] }
  const pair = await pki.issueClient({ commonName: user, organizations: [MACHINES_GROUP], ...names })
  await admin.create(Machine, { metadata: { name: NAME } })
  const status = { keyHashes: [pair.keyHash] }
  await admin.patch(Machine, NAME, { type: 'merge', subresource: 'status', body: { status } })
  const { certificate, key } = pair
  const whom = { server: endpoints.api ?? '', caCertificate: pki.caCertificate, tlsServerName: 'flotilla' }
  writeFileSync(join(agentDir, 'kubeconfig'), renderKubeconfig({ ...whom, certificate, key, user }))
}

function startAgent(): Promise<RunningProcess> {
  const kubeconfig = join(agentDir, 'kubeconfig')
  const listen = ['--listen', '127.0.0.1:0', '--etcd-v2-listen', '127.0.0.1:0']
  const place = ['--name', NAME, '--driver', 'process', '--data-dir', agentDir, '--log-level', 'info']
  return startFlotilla(['agent', '--kubeconfig', kubeconfig, ...place, ...listen], kubeconfig)
}

/** A write fails, or has an unknown outcome, while etcd elects a leader. */
async function createUnit(name: string): Promise<void> {
  const create = async () => {
    await admin.create(Unit, { metadata: { name }, spec: { content } }).catch(ignoreApiError(409))
    return true
  }
  await until(create, { what: `the creation of ${name}`, ...WAIT_OPTIONS })
}

/** The process of a unit, once it runs. */
function run(name: string): Promise<number> {
  const check = async () => {
    const { status } = await admin.get(Unit, name)
    return status?.currentState === 'launched' && status.systemd?.activeState === 'active' && status.systemd.mainPID
  }
  return until(check, { what: `${name} active`, ...WAIT_OPTIONS })
}

async function readySince(): Promise<string | undefined> {
  const { status } = await admin.get(Machine, NAME)
  return status?.conditions?.find(({ type, status: value }) => type === 'Ready' && value === 'True')?.lastTransitionTime
}

const knows = (dir: string) => () => JSON.parse(readFileSync(join(dir, 'servers.json'), 'utf8')).length === 3
const renewedMs = async () =>
  Date.parse((await admin.get(Lease, NAME, { namespace: 'flotilla-machines' })).spec?.renewTime ?? '')

async function waitForServerList(): Promise<void> {
  if (killed !== undefined) return
  for (const dir of [join(agentDir, 'agent'), join(controllersDir, 'controllers')])
    await until(knows(dir), { what: `three servers known in ${dir}`, timeoutMs: 40_000 })
}

/** Kills the server that the kubeconfigs name, once the agent and the controllers know the others. Idempotent. */
async function killFirstServer(): Promise<void> {
  await waitForServerList()
  killed ??= servers[0]?.process.crash()
  await killed
}

test("when the kubeconfig's server is killed, the machine stays Ready, no unit moves and new ones start", async () => {
  await createUnit('first.service')
  const pid = await run('first.service')
  await waitForServerList()
  const since = await until(readySince, { what: 'a Ready machine', ...WAIT_OPTIONS })
  const killedMs = Date.now()
  await killFirstServer()
  await createUnit('second.service')
  await run('second.service')
  await until(async () => (await renewedMs()) > killedMs + LEASE_MS, { what: 'a lease time later', ...WAIT_OPTIONS })
  assert.is(await readySince(), since, 'Ready all the time')
  assert.is(await run('first.service'), pid, 'the same process')
})

test('the etcd v2 API of a machine keeps working after a server failover', async () => {
  await killFirstServer()
  const [, port] = await agent.waitForLine(/"port":(\d+),"msg":"serving etcd v2"/)
  const put = await fetch(`http://127.0.0.1:${port}/v2/keys/x`, {
    method: 'PUT',
    body: new URLSearchParams({ value: '1' }),
  })
  assert.is(put.status, 201)
})

test('an agent that starts while its configured server is down finds the other servers', async () => {
  await killFirstServer()
  await agent.stop()
  agent = await startAgent()
  await createUnit('third.service')
  await run('third.service')
})

test.run()
