// deadline: 900 s
/** Follows the README and the installation page from hosts with only sshd to a safe and highly available fleet. */

import { statSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { commandsBelow, createManualRunner } from '../../support/clients/manual.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { assertLegacyClients, captureRequests, MARKER } from './exposure.ts'
import { openSshHosts, PASSWORD, type SshHosts } from './hosts.ts'

const test = suiteOf('machine init creates three servers', { needs: ['lab', 'mmdebstrap', 'sshd', 'wireguard'] })
const step = scenario(test)
const SERVERS = ['host1', 'host2', 'host3']
const WAIT_TIMEOUT_MS = 90_000
let hosts: SshHosts

const follow = (page: string, heading: string) => {
  const shell = (command: string) => hosts.workstation(`unset KUBECONFIG; ${command}`)
  return createManualRunner({ '': shell, clone: shell }, new Map())(commandsBelow(page, heading))
}
const pids = () =>
  Promise.all(SERVERS.map((name) => hosts.on(name, 'systemctl show -P MainPID flotilla-{server,agent} site')))

async function succeeds(command: string): Promise<string> {
  const { code, output } = await hosts.workstation(command)
  assert.is(code, 0, output)
  return output
}

async function waitForPage(name: string): Promise<void> {
  const isServed = async () => {
    const response = await fetch(`http://${hosts.machine(name).address}/`, { signal: AbortSignal.timeout(5_000) })
    return /^hello from \S+\n$/.test(await response.text())
  }
  await until(isServed, { what: `the page on ${name}`, timeoutMs: WAIT_TIMEOUT_MS })
}

test.before(async () => {
  hosts = await openSshHosts(['docker.io', 'nftables', 'conntrack', 'haproxy', 'wireguard-tools', 'wireguard-go'])
  await Promise.all([...SERVERS, 'host4'].map(hosts.create))
  await hosts.on('host2', `mkdir /etc/docker; echo '{ "log-level": "warn" }' >/etc/docker/daemon.json`)
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

step('the four commands of the README serve a page on every host', async () => {
  assert.is(commandsBelow('../README.md', 'On your own hosts').length, 4)
  await follow('../README.md', 'On your own hosts')
  for (const name of SERVERS) await waitForPage(name)
  assert.is(statSync(join(hosts.directory, 'fleet.kubeconfig')).mode & 0o777, 0o600)
})

step('the installation page repeats the command, which restarts nothing, and adds a machine', async () => {
  await until(async () => !/^0$/m.test((await pids()).join('\n')), { what: 'the units', timeoutMs: WAIT_TIMEOUT_MS })
  const before = await pids()
  await hosts.on('host4', "echo 'admin ALL=NOPASSWD: ALL' >/etc/sudoers.d/admin")
  await follow('getting-started/install.md', 'On several hosts')
  assert.equal(await pids(), before)
  await waitForPage('host4')
  assert.match(await succeeds('flotilla token list'), 'there are no tokens')
  assert.match(await succeeds('flotilla get machines -l zone=b'), /^web-4 /m)
})

step('Docker has live-restore on every host, and the command turns it on without a restart', async () => {
  const readSetting = (name: string) => hosts.on(name, "docker info --format '{{.LiveRestoreEnabled}}'")
  for (const name of [...SERVERS, 'host4']) assert.is(await readSetting(name), 'true', name)
  assert.is(await hosts.on('host2', 'cat /etc/docker/daemon.json'), '{ "live-restore": true, "log-level": "warn" }')

  await hosts.on('host4', 'rm /etc/docker/daemon.json; systemctl restart docker')
  assert.is(await readSetting('host4'), 'false')
  const pid = await hosts.on('host4', 'systemctl show -P MainPID docker')
  assert.match(await succeeds('flotilla machine live-restore'), 'web-4: live-restore is on')
  assert.is(await readSetting('host4'), 'true')
  assert.is(await hosts.on('host4', 'systemctl show -P MainPID docker'), pid)
})

step(
  'local users can write neither a key nor a Unit until the documented command, but root can take a lock',
  async () => {
    await assertLegacyClients(hosts, 'denied', { server: 'host2', machine: 'host4' })
    for (const name of ['host2', 'host4']) assert.match(await hosts.on(name, 'flotilla lock a -- echo held'), /^held$/m)
    await succeeds('flotilla legacy-clients allow')
    await assertLegacyClients(hosts, 'allowed', { server: 'host2', machine: 'host4' })
    await succeeds('flotilla legacy-clients deny')
    await assertLegacyClients(hosts, 'denied', { server: 'host3', machine: 'host4' })
  },
)

step('a capture between the hosts contains no cookie, unless the fleet is switched to VXLAN', async () => {
  const encrypted = await captureRequests(hosts, 'host1', ['host2', 'host3', 'host4'])
  assert.not(encrypted.includes(MARKER) || encrypted.includes('hello from'))
  await succeeds('flotilla network set vxlan')
  const plain = await captureRequests(hosts, 'host1', ['host2', 'host3', 'host4'])
  assert.ok(plain.includes(MARKER))
})

step('another run keeps and reports that switch, and refuses to make other hosts servers', async () => {
  const output = await succeeds('flotilla machine init root@host1 root@host2 root@host3')
  assert.match(output, 'to fix it, run: flotilla network set wireguard')
  assert.not.match(output, 'encrypted with WireGuard')
  const refused = await hosts.workstation('flotilla machine init admin@host4')
  assert.match(refused.output, 'belongs to an existing fleet')
  assert.is(refused.code, 1)
  await succeeds('flotilla network set wireguard')
})

step(
  'without the first server, the page is served, a member is not restarted, and a removed machine is added again',
  async () => {
    await hosts.on('host2', 'flotilla machine remove web-4 --force')
    await hosts.machine('host1').kill()
    await waitForPage('host2')
    await until(() => hosts.on('host2', 'flotilla token create'), { what: 'a write', timeoutMs: WAIT_TIMEOUT_MS })
    await hosts.on('host4', 'rm /etc/sudoers.d/admin')
    const readAgentPid = () => hosts.on('host2', 'systemctl show -P MainPID flotilla-agent')
    const agentPid = await readAgentPid()
    const output = await succeeds(
      `flotilla machine add root@host2 admin@host4 --sudo-password-file <(echo '${PASSWORD}')`,
    )
    assert.match(output, /^admin@host4: ready as a machine$/m)
    assert.not.match(output, /root@host2: (joining|keeps another build)/)
    assert.is(await readAgentPid(), agentPid)
    assert.match(await hosts.on('host3', 'flotilla get machine web-4'), /^web-4 +True /m)
  },
)

test.run()
