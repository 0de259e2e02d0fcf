// extended, deadline: 280 s
/** Servers on separate networks: new addresses, NAT, two interfaces, and commands with a wrong address. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { memberNotes } from '../../support/etcd/managed-etcd.ts'
import { createNetworkHost, type NetworkHost } from '../../support/lab/network-hosts.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { runProcess } from '../../support/processes/process.ts'
import { BUNDLE, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('managed etcd: addresses', { needs: ['etcd', ...NAMESPACE_REQUIREMENTS] })

const SERVER = ['server', '--store', 'etcd', '--listen', '0.0.0.0:6443']
const at = (address: string) => ['--advertise-host', address]
const start = ({ before }: NetworkHost, dataDir: string, ...args: string[]) =>
  startProduct([...SERVER, ...args], { before, dataDir })
const run = ({ before }: NetworkHost, dataDir: string, ...args: string[]) =>
  runProcess([...before, process.execPath, BUNDLE, ...args, '--data-dir', dataDir], { timeoutMs: 90_000 })

/** The peer URL of each member, and whether this host's server reaches it. */
async function members(host: NetworkHost, dataDir: string): Promise<string[]> {
  const { stdout, stderr } = await run(host, dataDir, 'cluster', 'members', '-o', 'json')
  assert.is(stderr, '')
  const listed: { peerUrls: string[]; answers: boolean }[] = JSON.parse(stdout)
  return listed.map(({ peerUrls, answers }) => `${peerUrls}${answers ? '' : ' unreachable'}`).toSorted()
}

const peers = (...addresses: string[]) => addresses.map((address) => `https://${address}:2380`)

test('a single server can change its address, and a restore that cannot finish leaves it unchanged', async () => {
  await using host = await createNetworkHost('10.1.0.1')
  const [dataDir, file] = [tempDir(), join(tempDir(), 'backup')]
  await using first = await start(host, dataDir, '--cluster-init')
  assert.is((await run(host, dataDir, 'backup', file)).code, 0)
  await first.stop()
  await host.renumber('10.1.0.2')
  const [files, member] = [readdirSync(dataDir), memberNotes(dataDir)]
  const restore = ['restore', file, '--store', 'etcd', '--cluster-init', '--force']
  for (const args of [SERVER, [...SERVER, ...at('10.1.0.1')]])
    assert.match((await run(host, dataDir, ...args)).stderr, /uses 10\.1\.0\.1, which is not .*--advertise-host NEW/)
  const samePort = ['--etcd-listen-peer', '10.1.0.2:2379']
  assert.match((await run(host, dataDir, ...restore, ...at('10.1.0.2'), ...samePort)).stderr, 'address already in use')
  assert.equal([readdirSync(dataDir), memberNotes(dataDir)], [files, member])

  await using moved = await start(host, dataDir, ...at('10.1.0.2'))
  assert.equal(await members(host, dataDir), peers('10.1.0.2'))
  assert.is(memberNotes(dataDir).name, member.name)
  await moved.stop()

  await host.renumber('10.1.0.3')
  assert.is((await run(host, dataDir, ...restore, ...at('10.1.0.3'))).code, 0)
  await using _restored = await start(host, dataDir)
  assert.equal(await members(host, dataDir), peers('10.1.0.3'))
})

test('a server behind NAT and one with two interfaces join, and one of the three changes its address', async () => {
  await using one = await createNetworkHost('10.2.0.1')
  await using two = await createNetworkHost('10.2.0.2')
  await using three = await createNetworkHost('10.3.0.1', '203.0.113.7')
  await two.run(`ip link add wan type veth peer name isp; ip address add 198.51.100.2/24 dev wan
    ip link set wan up; ip link set isp up
    ip route replace default via 198.51.100.1; ip route add 203.0.113.0/24 via 10.2.0.254`)
  const [a, b, c] = [tempDir(), tempDir(), tempDir()]
  await using first = await start(one, a, '--cluster-init', ...at('10.2.0.1'))
  await using _second = await start(two, b, '--join', first.kubeconfig)
  assert.match((await run(two, b, 'token', 'create')).stdout, 'https://10.2.0.2:6443')

  const mistyped = await run(three, c, ...SERVER, '--join', first.kubeconfig, ...at('203.0.113.8'))
  assert.match(mistyped.stderr, 'the other servers cannot reach this one at https://203.0.113.8:2380')
  assert.equal(await members(one, a), peers('10.2.0.1', '10.2.0.2'))
  await using _third = await start(three, c, '--join', first.kubeconfig, ...at('203.0.113.7'))
  assert.equal(await members(three, c), peers('10.2.0.1', '10.2.0.2', '203.0.113.7'))

  await first.stop()
  await one.renumber('10.2.0.9')
  const taken = await run(one, a, ...SERVER, ...at('10.2.0.2'))
  assert.match(taken.stderr, 'already has the address https://10.2.0.2:2380')
  await using _moved = await start(one, a, ...at('10.2.0.9'))
  const expected = String(peers('10.2.0.2', '10.2.0.9', '203.0.113.7'))
  await until(async () => String(await members(two, b)) === expected, { what: expected, timeoutMs: 15_000 })
})

test('a failed first start persists no state', async () => {
  await using host = await createNetworkHost('10.4.0.1')
  const dataDir = tempDir()
  const wrong = await run(host, dataDir, ...SERVER, '--cluster-init', '--etcd-listen-peer', '10.4.0.7:2380')
  assert.match(wrong.stderr, 'etcd cannot listen on 10.4.0.7:2380: this host does not have that address')
  const samePort = await run(host, dataDir, ...SERVER, '--cluster-init', '--etcd-listen-peer', '10.4.0.1:2379')
  assert.match(samePort.stderr, 'address already in use')
  assert.equal(readdirSync(dataDir, { recursive: true }), ['etcd', 'etcd.socket'], 'only empty directories')
})

test.run()
