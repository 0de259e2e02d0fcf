// deadline: 1200 s
/** Replaces every server of the README's fleet with only `machine remove` and `machine add`, then gives the fleet up. */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { commandsBelow, createManualRunner } from '../../support/clients/manual.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { openSshHosts, type SshHosts } from './hosts.ts'

const test = suiteOf('replacing all servers', { needs: ['lab', 'mmdebstrap', 'sshd', 'wireguard'] })
const step = scenario(test)
const WAIT_TIMEOUT_MS = 120_000
const PURGE = 'DEBIAN_FRONTEND=noninteractive apt-get -q purge flotilla'
const BUILD_NEWER_PACKAGE = `set -e; dpkg-deb --raw-extract dist/package/*.deb tree
sed -i 's/^Version: .*/Version: 9.0.0/' tree/DEBIAN/control
sed -i 's/name:"flotilla",version:"[^"]*"/name:"flotilla",version:"9.0.0"/' tree/usr/lib/flotilla/dist/*.js
dpkg-deb --build --root-owner-group -Zzstd -z1 tree newer.deb`
let hosts: SshHosts

async function expectExit(expectedCode: number, command: string): Promise<string> {
  const { code, output } = await hosts.workstation(command)
  assert.is(code, expectedCode, `${command}\n${output}`)
  return output
}

const succeeds = (command: string): Promise<string> => expectExit(0, command)

function follow(page: string, heading: string): Promise<void> {
  return createManualRunner({ '': (command) => hosts.workstation(command) }, new Map())(commandsBelow(page, heading))
}

async function waitForPage(name: string): Promise<void> {
  const isServed = async (): Promise<boolean> => {
    const response = await fetch(`http://${hosts.machine(name).address}/`, { signal: AbortSignal.timeout(5_000) })
    return (await response.text()).startsWith('hello from ')
  }
  await until(isServed, { what: `the page on ${name}`, timeoutMs: WAIT_TIMEOUT_MS })
}

async function waitForStoppedServer(name: string): Promise<void> {
  const readStates = (): Promise<string> => hosts.on(name, 'systemctl is-failed flotilla-{server,controllers}')
  await until(async () => (await readStates()) === 'failed\nfailed', {
    what: `${name} to stop serving`,
    timeoutMs: WAIT_TIMEOUT_MS,
  })
}

async function listServers(): Promise<string[]> {
  return (await succeeds('flotilla cluster members')).match(/^host\d/gm)?.toSorted() ?? []
}

test.before(async () => {
  hosts = await openSshHosts(['docker.io', 'nftables', 'conntrack', 'haproxy', 'wireguard-tools', 'wireguard-go'])
  await Promise.all(['host1', 'host2', 'host3', 'host4'].map(hosts.create))
  await hosts.on('host1', 'echo FLOTILLA_LEASE_DURATION=45s >/etc/flotilla/agent.env') // its removal waits this long
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

step('the README creates three servers, and one machine joins', async () => {
  await follow('../README.md', 'On your own hosts')
  await succeeds('flotilla machine add root@host4')
  await waitForPage('host4')
  assert.is(
    await hosts.on('host4', 'systemctl is-active haproxy; systemctl is-enabled haproxy; true'),
    'inactive\ndisabled',
  )
})

step('a pod runs on the first server', async () => {
  copyFileSync(commandPath('busybox') ?? '', join(`/proc/${hosts.machine('host1').pid()}/root`, 'srv/busybox'))
  await hosts.on('host1', importBusyboxScript('busybox:1', '/srv/busybox'))
  const spec = '{nodeName: host1, containers: [{name: main, image: "busybox:1", command: [sleep, "9999"]}]}'
  const template = `{metadata: {labels: {app: idle}}, spec: ${spec}}`
  await succeeds(
    `echo '{apiVersion: v1, kind: ReplicationController, metadata: {name: idle}, spec: {template: ${template}}}' | flotilla apply -f -`,
  )
  await until(() => hosts.on('host1', 'docker ps -qf ancestor=busybox:1'), {
    what: 'the pod',
    timeoutMs: WAIT_TIMEOUT_MS,
  })
})

step('after its power cut, no other server can be removed or purged', async () => {
  await hosts.machine('host1').kill()
  await hosts.create('host5')
  assert.match(await expectExit(1, 'flotilla machine remove host2'), /was not removed: .* but host1-\w+ does not/)
  assert.not.match(await succeeds('flotilla get machine host2 -o json'), '"unschedulable": true')
  assert.match(await expectExit(100, `ssh root@host3 ${PURGE}`), 'no quorum without it')
  await hosts.on('host3', 'systemctl is-active flotilla-server')
})

step('adding a server first changes nothing, and prints the right order', async () => {
  const output = await expectExit(1, 'flotilla machine add --server root@host5')
  assert.match(output, /flotilla machine remove host1 .*flotilla etcd remove host1-/)
  await hosts.on('host5', '! command -v flotilla')
})

step('the two commands of the manual replace the dead server', async () => {
  await follow('operations/high-availability.md', 'Replacing a server')
  await succeeds('kubectl delete rc idle')
  assert.equal(await listServers(), ['host2', 'host3', 'host5'])
})

step('the removed server stays stopped when its power returns', async () => {
  await hosts.machine('host1').start()
  await waitForStoppedServer('host1')
  assert.not.match(await succeeds('flotilla get machines'), 'host1')
  await hosts.machine('host1').kill()
})

step('a live server is removed, purged and replaced', async () => {
  const output = await succeeds('flotilla machine remove host2')
  assert.match(output, /one more failure loses its quorum.*etcd member host2-\w+ removed.*CA key/s)
  await waitForStoppedServer('host2')
  await succeeds('kubectl get nodes')
  assert.not.match(await hosts.on('host2', PURGE), /quorum/)
  await hosts.machine('host2').kill()
  await hosts.create('host6')
  await succeeds('flotilla machine add --server root@host6')
})

step('the last original server removes itself, and is replaced', async () => {
  assert.match(
    await succeeds('ssh root@host3 KUBECONFIG=/var/lib/flotilla/kubeconfig flotilla machine remove host3'),
    /etcd member host3-\w+ removed/,
  )
  await hosts.machine('host3').kill()
  await hosts.create('host7')
  await succeeds('flotilla machine add --server root@host7')
  assert.equal(await listServers(), ['host5', 'host6', 'host7'])
})

step('the original kubeconfig file and the site work, and no report names an old server', async () => {
  const nodes = await succeeds('kubectl get nodes -o name')
  assert.equal(nodes.match(/host\d/g), ['host4', 'host5', 'host6', 'host7'])
  for (const name of ['host4', 'host5', 'host6', 'host7']) await waitForPage(name)
  const status = await until(() => succeeds('flotilla status'), { what: 'a healthy fleet', timeoutMs: WAIT_TIMEOUT_MS })
  assert.not.match(status, /host[123]/)
  assert.not.match(await succeeds('kubectl get leases -A -o yaml'), /host[123]/)
})

step('a removed server is added again without a purge', async () => {
  await succeeds('flotilla machine remove host7 --force')
  await waitForStoppedServer('host7')
  assert.match(await succeeds('flotilla machine add --server root@host7'), '3 of 3 members are healthy')
})

step('an upgrade reaches every host, including the machine that joined through the first server', async () => {
  await succeeds(BUILD_NEWER_PACKAGE)
  await succeeds('flotilla upgrade newer.deb --soak 1s')
  for (const name of ['host4', 'host5', 'host6', 'host7'])
    assert.match(await hosts.on(name, 'flotilla --version'), '9.0.0')
  await waitForPage('host4')
})

step('giving up the fleet warns at the first server, and needs --force from the second on', async () => {
  assert.match(await hosts.on('host5', PURGE), 'stays an etcd member')
  assert.match(await expectExit(100, `ssh root@host6 ${PURGE}`), 'flotilla uninstall --force')
  await hosts.on('host6', `flotilla uninstall --force && ${PURGE} && [ ! -e /var/lib/flotilla ]`)
})

test.run()
