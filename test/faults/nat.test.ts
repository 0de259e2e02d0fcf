// deadline: 450 s
/** The servers' access to machines behind NAT routers and to one with only IPv6, with systemd and Docker. */
import * as assert from 'uvu/assert'
import { Pod, Service } from '../../crds/index.ts'
import { DOCKER_SOCKET, openEngine } from '../../node-agent/pods/engine.ts'
import { kubectls } from '../support/clients/kubectl.ts'
import { NAT_FLEET_REQUIREMENTS, type NatFleet, prepareNatFleet, startNatFleet } from '../support/lab/nat-fleet.ts'
import { findInitPid } from '../support/lab/traces.ts'
import { BUSYBOX, importBusybox } from '../support/pods/dockerd.ts'
import { isReady } from '../support/pods/pod-machine.ts'
import { startProcess } from '../support/processes/process.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { removeTree, tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

await prepareNatFleet()
const test = suiteOf('machines behind NAT', { needs: [...NAT_FLEET_REQUIREMENTS, 'docker', 'kubectl'] })
const IN_DEFAULT = { namespace: 'default' }
const WAIT_OPTIONS = { timeoutMs: 30_000 }
const HIDDEN = ['m2', 'm3', 'm4']
let fleet: NatFleet

async function startPod(machine: string, name: string, port: number, hostNetwork = false): Promise<void> {
  const { admin } = fleet.product
  const labels = { app: name }
  const command = ['sh', '-c', `echo ${name} | tee /www/index.html; httpd -p ${port} -h /www; exec cat`]
  const containers = [{ name: 'c', image: BUSYBOX, command, stdin: true, ports: [{ containerPort: port }] }]
  const spec = { nodeName: machine, hostNetwork, containers } as Pod['spec']
  await admin.create(Pod, { metadata: { name, labels }, spec }, IN_DEFAULT)
  await admin.create(Service, { metadata: { name }, spec: { selector: labels, ports: [{ port }] } }, IN_DEFAULT)
  await until(async () => isReady(await admin.get(Pod, name, IN_DEFAULT)), {
    what: `${name} is Ready`,
    ...WAIT_OPTIONS,
  })
}

async function prints(expected: string, ...args: string[]): Promise<void> {
  await until(async () => (await fleet.kubectl(...args)).includes(expected), { what: args.join(' '), ...WAIT_OPTIONS })
}

test.before(async () => {
  fleet = await startNatFleet({ m1: 'public', m2: 'nat', m3: 'nat', m4: 'ipv6' }, ['--lease-duration', '30s'])
  const prepare = async (machine: string) => {
    const root = `/proc/${await findInitPid(fleet.product.dataDir, machine)}/root`
    await importBusybox(await openEngine(root + DOCKER_SOCKET), tempDir())
    await until(async () => (await flotilla(['exec', machine, '--', 'true'], fleet.product)).code === 0, {
      what: `exec on ${machine}`,
      ...WAIT_OPTIONS,
    })
  }
  await Promise.all(HIDDEN.map(prepare))
  await Promise.all(HIDDEN.map((name) => startPod(name, name, 80)))
  await Promise.all(['m2', 'm4'].map((name) => startPod(name, `host-${name}`, 7070, true)))
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  if (fleet) removeTree(fleet.product.dataDir)
})

for (const name of HIDDEN)
  test(`logs, exec, metrics and proxies reach ${name}`, async () => {
    assert.is((await fleet.kubectl('logs', name)).trim(), name)
    assert.is((await fleet.kubectl('exec', name, '--', 'cat', '/www/index.html')).trim(), name)
    assert.match(await fleet.kubectl('get', '--raw', `/api/v1/nodes/${name}/proxy/stats/summary`), `"${name}"`)
    await prints(name, 'top', 'node', name)
    for (const resource of ['pods', 'services'])
      await prints(name, 'get', '--raw', `/api/v1/namespaces/default/${resource}/${name}/proxy/`)
    assert.match((await flotilla(['why', `machine/${name}`], fleet.product)).stdout, 'Reachable: Tunneled: ')
  })

test('the proxy reaches pods on the host network, and a Service skips one that has only IPv6', async () => {
  for (const name of ['host-m2', 'host-m4'])
    await prints(name, 'get', '--raw', `/api/v1/namespaces/default/pods/${name}/proxy/`)
  assert.match((await flotilla(['why', 'service/host-m4'], fleet.product)).stdout, 'has only an IPv6 address')
})

test('attach and port forwarding work with every kubectl', async () => {
  const env = { KUBECONFIG: fleet.product.kubeconfig }
  for (const { path, version } of await kubectls()) {
    await using forward = await startProcess([path, 'port-forward', 'm3', ':80'], { env })
    const [, port] = await forward.waitForLine(/127\.0\.0\.1:(\d+)/, WAIT_OPTIONS)
    assert.is(await (await fetch(`http://127.0.0.1:${port}`)).text(), 'm3\n')
    const input = `while :; do echo by-${version}; sleep 0.5; done | ${path} attach -i m3`
    await using attached = await startProcess(['sh', '-c', input], { env })
    await attached.waitForLine(new RegExp(`^by-${version}`), WAIT_OPTIONS)
    process.kill(-attached.pid, 'SIGKILL')
  }
})

test('only the machines that the server cannot reach keep a tunnel open', async () => {
  // m1 may have had one briefly, if the server probed it while its agent was stopped for the setup.
  const hasTunnel = async (name: string) => {
    const log = await fleet.on(name, 'journalctl -u flotilla-agent -o cat --no-pager')
    return log.split('tunnel opened').length > log.split('tunnel closed').length
  }
  for (const name of fleet.machines)
    await until(async () => (await hasTunnel(name)) === HIDDEN.includes(name), {
      what: `the tunnels of ${name}`,
      ...WAIT_OPTIONS,
    })
})

test.run()
