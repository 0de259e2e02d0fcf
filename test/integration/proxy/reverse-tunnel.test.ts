// deadline: 240 s
/** Agents that the server cannot reach: two behind NAT with the same address, and m1 behind a firewall. */
import { once } from 'node:events'
import { createServer, get } from 'node:https'
import { KubeConfig } from '@kubernetes/client-node'
import * as assert from 'uvu/assert'
import { MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { ConfigMap, Machine } from '../../../crds/index.ts'
import { ValidatingWebhookConfiguration } from '../../../crds/kubernetes/admission.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { serverOf } from '../../../lib/client/server-addresses.ts'
import { upgradeConnection } from '../../../lib/client/upgrade.ts'
import { REVERSE_TUNNEL_PATH, REVERSE_TUNNEL_PROTOCOL } from '../../../lib/domain/agent-api/reverse-tunnel.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { PRIVATE_ADDRESS } from '../../support/lab/nat-router.ts'
import { createHostBehindNat, type HostBehindNat } from '../../support/lab/network-hosts.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { startJoinedAgent, waitForAgent, waitForReachability } from '../../support/processes/joined-agent.ts'
import type { RunningProcess } from '../../support/processes/process.ts'
import { flotilla, startFlotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { denied, ruleFor, startWebhookServer, webhookOf } from '../admission/webhook-server.ts'
import { exposeUnit, IN_DEFAULT } from './support.ts'

moveToOwnNetwork()
const test = suiteOf('reverse tunnels', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'conntrack'] })
const PATIENCE = { timeoutMs: 20_000 }
const SERVER = '198.51.100.254:6443'
const CLOSE_PORT = 'table ip firewall { chain input { type filter hook input priority 0; tcp dport 10251 reject; }; }'
const hosts: Record<string, HostBehindNat> = {}
const agents: Record<string, RunningProcess> = {}
/** Has the machines' private address on the server's side. */
const stranger = createServer()
let strangerRequests = 0
let dataDir: string
let server: TestServer
let admin: ApiClient

const startServer = () => startTestServer({ dataDir, listen: '0.0.0.0:6443', store: 'embedded' })
const run = (...args: string[]) => flotilla(args, { kubeconfig: server.kubeconfigPath, ...PATIENCE })

async function addMachine(name: string, options: { readonly before?: readonly string[]; readonly listen?: string }) {
  agents[name] = await startJoinedAgent(name, { kubeconfig: server.kubeconfigPath, server: SERVER, ...options })
  await waitForReachability(admin, name, 'Tunneled')
}

async function openSession(machine: string): Promise<RunningProcess> {
  const command = ['exec', machine, '--', 'sh', '-c', 'echo open; exec sleep 100']
  const session = await startFlotilla(command, server.kubeconfigPath)
  await session.waitForLine(/^open$/, PATIENCE)
  return session
}

test.before(async () => {
  dataDir = tempDir()
  hosts.home = await createHostBehindNat('198.51.100.1')
  hosts.shop = await createHostBehindNat('198.51.100.2')
  await runOrThrow('sh', ['-ec', `ip address add ${PRIVATE_ADDRESS}/32 dev lo; nft '${CLOSE_PORT}'`])
  server = await startServer()
  admin = connect({ kubeconfigPath: server.kubeconfigPath })
  const { certificate: cert, key } = await server.pki.issueClient({ commonName: 'other', dnsNames: ['machine-other'] })
  stranger.on('request', () => strangerRequests++).setSecureContext({ cert, key })
  await once(stranger.listen(10_250, PRIVATE_ADDRESS), 'listening')
  await Promise.all([
    ...Object.entries(hosts).map(([name, host]) => addMachine(name, host)),
    addMachine('m1', { listen: '127.0.0.1:10251', before: ['env', 'FLOTILLA_LOG_LEVEL=info'] }),
  ])
})
test.after(async () => {
  await Promise.all(Object.values(agents).map((agent) => agent.stop()))
  await Promise.all(Object.values(hosts).map((host) => host[Symbol.asyncDispose]()))
  stranger.close()
  await admin?.close()
  await server?.close()
})

test('commands run on the named machine, although another machine and a stranger have its address', async () => {
  for (const name of ['home', 'shop']) {
    const { stdout } = await run('exec', name, '--', 'readlink', '/proc/self/ns/net')
    assert.is(stdout, await runOrThrow('readlink', [`/proc/${agents[name]?.pid}/ns/net`]))
  }
  assert.is(strangerRequests, 0)
  assert.match(
    (await run('why', 'machine/home')).stdout,
    /is ready\n.*Reachable: Tunneled: the server cannot reach 192\.168\.1\.10:10250 .*uses a tunnel/s,
  )
})

test('a webhook is called through the tunnel', async () => {
  const webhook = await startWebhookServer(server.pki, ['hook.default.svc'])
  try {
    await exposeUnit(admin, 'hook', webhook.port)
    const { caBundle } = webhook.serve('deny', () => denied('through the tunnel'))
    const config = { caBundle, service: { ...IN_DEFAULT, name: 'hook', path: '/deny' } }
    const selected = { objectSelector: { matchLabels: { checked: 'yes' } } }
    const body = { metadata: { name: 'hook' }, webhooks: [webhookOf('deny', config, ruleFor('configmaps'), selected)] }
    await admin.create(ValidatingWebhookConfiguration, body)
    const metadata = { name: 'checked', labels: { checked: 'yes' } }
    for (const _ of ['new connection', 'pooled connection'])
      assert.match(await admin.create(ConfigMap, { metadata }, IN_DEFAULT).then(String, String), 'through the tunnel')
  } finally {
    webhook.close()
  }
})

test('the tunnel recovers from a flushed NAT table and from a new outside address', async () => {
  await Promise.all([hosts.home?.router.flush(), hosts.shop?.router.renumber()])
  const tookMs = await Promise.all([waitForAgent(admin, 'home'), waitForAgent(admin, 'shop')])
  console.log(`recovered after ${tookMs.join(' and ')} ms`)
})

test('a server shuts down during a session, and gets its tunnels back', async () => {
  await using session = await openSession('home')
  await server.close()
  assert.is.not((await session.exited).code, 0)
  server = await startServer()
  await Promise.all(Object.keys(agents).map((name) => waitForAgent(admin, name)))
})

test('a user cannot open a tunnel, even by impersonating a machine', async () => {
  const kubeconfig = new KubeConfig()
  kubeconfig.loadFromFile(server.kubeconfigPath)
  const upgrade = { path: REVERSE_TUNNEL_PATH, protocol: REVERSE_TUNNEL_PROTOCOL }
  const open = () => upgradeConnection(kubeconfig, serverOf(kubeconfig), upgrade, new AbortController().signal)
  assert.match(await open().then(String, String), 'responded with 403')
  const headers = { upgrade: REVERSE_TUNNEL_PROTOCOL, connection: 'Upgrade' }
  const asMachine = { 'impersonate-user': 'machine:home', 'impersonate-group': MACHINES_GROUP }
  const { certificate: cert, key } = await server.pki.adminCredentials()
  const options = { cert, key, ca: server.pki.caCertificate, headers: { ...headers, ...asMachine } }
  const [response] = await once(get(server.url + REVERSE_TUNNEL_PATH, options), 'response')
  assert.is(response.resume().statusCode, 403)
})

test('a removed machine loses its tunnel', async () => {
  await using host = await createHostBehindNat('198.51.100.3')
  await addMachine('sold', host)
  await using agent = agents.sold as RunningProcess
  delete agents.sold
  await using session = await openSession('sold')
  await admin.delete(Machine, 'sold')
  await agent.waitForLine(/cannot open a tunnel.*401|401.*cannot open a tunnel/, PATIENCE)
  assert.is.not((await session.exited).code, 0)
})

test('the tunnel is closed once the port is open, and returns when it is closed again', async () => {
  const count = (text: string) => agents.m1?.lines.filter((line) => line.includes(text)).length ?? 0
  const openTunnels = () => count('tunnel opened') - count('tunnel closed')
  // A restart resets the backoff of the probes. The tunnel must be back first, or it could reopen after the last count.
  await server.close()
  server = await startServer()
  await waitForAgent(admin, 'm1')
  await until(() => openTunnels() === 1, { what: 'the tunnel in the log', ...PATIENCE })
  await runOrThrow('nft', ['delete table ip firewall'])
  await waitForReachability(admin, 'm1', 'AgentAnswers')
  await until(() => openTunnels() === 0, { what: 'no tunnel', ...PATIENCE })
  await runOrThrow('nft', [CLOSE_PORT])
  assert.match((await run('exec', 'm1', '--', 'true')).stderr, /no tunnel to this server; .*flotilla why machine\/m1/)
  await waitForReachability(admin, 'm1', 'Tunneled')
  await Promise.all(Object.keys(agents).map((name) => waitForAgent(admin, name)))
})

test.run()
