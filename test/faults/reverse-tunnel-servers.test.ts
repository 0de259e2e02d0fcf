// deadline: 450 s
/** Reverse tunnels with three servers, a load balancer, and release 0.2.0 built from this repository's history. */
import { connect, createServer, type Socket } from 'node:net'
import { join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { splice } from '../../lib/http/splice.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { admittedByToken, joinArguments, restartFromDataDir, startFirst } from '../support/etcd/managed-etcd.ts'
import { createHostBehindNat } from '../support/lab/network-hosts.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../support/lab/own-namespaces.ts'
import { startJoinedAgent, waitForAgent, waitForReachability } from '../support/processes/joined-agent.ts'
import { flotilla, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('reverse tunnels to several servers', {
  needs: ['etcd', ...NAMESPACE_REQUIREMENTS, 'nftables', 'conntrack'],
})
const ROOT = resolve(import.meta.dirname, '../..')
const RELEASE = '2c7118d4'
const WAIT_OPTIONS = { timeoutMs: 30_000 }
const HOST = '198.51.100.254'
const PORTS = [6441, 6442, 6443] as const
const listenOn = (port: number) => ['--listen', `${HOST}:${port}`]
const reject = (ports: string) => `nft insert rule ip router forward tcp dport '{ ${ports} }' reject`

/** Round robin over TCP. */
function startBalancer(port: number): Disposable {
  const clients = new Set<Socket>()
  const balancer = createServer((client) => {
    void splice(client, connect(PORTS[clients.add(client).size % PORTS.length] ?? 0, HOST))
  }).listen(port, HOST)
  return {
    [Symbol.dispose]: () => {
      balancer.close()
      for (const client of clients) client.destroy()
    },
  }
}

test('every server reaches the machine, also behind a load balancer and after a restart', async () => {
  await using home = await createHostBehindNat('198.51.100.1')
  await using shop = await createHostBehindNat('198.51.100.2')
  await using first = await startFirst(listenOn(6441))
  await using second = await startProduct([...joinArguments(await admittedByToken(first)), ...listenOn(6442)])
  await using third = await startProduct([...joinArguments(await admittedByToken(first)), ...listenOn(6443)])
  using _balancer = startBalancer(443)
  await shop.router.run(reject(PORTS.join()))
  const { kubeconfig } = first
  await using _home = await startJoinedAgent('home', { kubeconfig, ...home, server: `${HOST}:6441` })
  await using _shop = await startJoinedAgent('shop', { kubeconfig, ...shop, server: `${HOST}:443` })
  const reachBoth = ({ admin }: typeof first) => Promise.all(['home', 'shop'].map((name) => waitForAgent(admin, name)))
  await Promise.all([first, second, third].map(reachBoth))
  await waitForReachability(first.admin, 'shop', 'Tunneled')

  const stoppingMs = performance.now()
  assert.is((await third.stop()).code, 0)
  console.log(`the server stopped after ${Math.round(performance.now() - stoppingMs)} ms`)
  await using restarted = await restartFromDataDir(third.dataDir, listenOn(6443))
  console.log(`the restarted server reached the machines after ${await reachBoth(restarted)} ms`)

  await home.router.run(reject('6442'))
  const status = async () => (await flotilla(['status'], first)).stdout
  await until(
    async () => /machine\/home: Reachable is False: server 198\.51\.100\.254:6442 cannot reach/.test(await status()),
    {
      what: 'status names the server without a tunnel',
      ...WAIT_OPTIONS,
    },
  )
  assert.is((await flotilla(['exec', 'home', '--', 'true'], first)).code, 0)
  assert.match(
    (await flotilla(['exec', 'home', '--', 'true'], second)).stderr,
    'it has opened no tunnel to this server',
  )
  await home.router.run('nft flush chain ip router forward; nft add rule ip router forward accept')
  await waitForReachability(first.admin, 'home', 'Tunneled')
  assert.not.match(await status(), 'Reachable is False:')
})

test('an agent or a server of 0.2.0 is reported, and upgrading it is enough', async () => {
  const tree = tempDir()
  const build = `git -C ${ROOT} archive ${RELEASE} | tar -x -C ${tree}; cd ${tree}
    ln -s ${ROOT}/node_modules .; npm run --silent build`
  await runOrThrow('sh', ['-ec', build], WAIT_OPTIONS)
  const bundle = join(tree, 'dist/flotilla.js')
  await using home = await createHostBehindNat('198.51.100.3')
  await using shop = await createHostBehindNat('198.51.100.4')
  await using old = await startProduct(['server', ...listenOn(6443)], { program: [process.execPath, bundle] })
  const shared = { kubeconfig: old.kubeconfig, server: `${HOST}:6443` }
  await using agent = await startJoinedAgent('home', { ...shared, ...home })
  await using _oldAgent = await startJoinedAgent('shop', { ...shared, ...shop, bundle })
  await agent.waitForLine(/the server is too old/, WAIT_OPTIONS)
  await old.stop()
  await using upgraded = await startProduct(['server', ...listenOn(6443)], { dataDir: old.dataDir })
  await waitForReachability(upgraded.admin, 'home', 'Tunneled')
  const isExplained = async () =>
    /newer than 0\.2\.0/.test(await waitForReachability(upgraded.admin, 'shop', 'AgentSilent'))
  await until(isExplained, { what: 'the old agent is reported', ...WAIT_OPTIONS })
})

test.run()
