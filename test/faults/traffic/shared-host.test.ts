// deadline: 400 s
/** A machine that has its own VPN, web server and firewall. */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { FIREWALLS, overlayPackages, rootOf } from '../../support/lab/debian-packages.ts'
import { FAULT_REQUIREMENTS, holdFault, labFaults } from '../../support/lab/lab-faults.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { findInitPid } from '../../support/lab/traces.ts'
import { flotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { removeTree } from '../../support/temp-dir.ts'
import { untilMatches } from '../../support/until.ts'

overlayPackages(FIREWALLS)
const test = suiteOf('a host with other programs', {
  needs: [...FAULT_REQUIREMENTS, 'kubectl', 'haproxy', 'wireguard'],
})
const START_VPN = `systemd-run -q --collect -u vpn perl -MIO::Socket::INET -e '@s = IO::Socket::INET->new(LocalPort => 51820, Proto => q(udp)); sleep'`
const START_WEB_SERVER = 'systemd-run -q --collect -u web -p Type=forking busybox httpd -p 80 -h /var/tmp'
/** Like Ubuntu's AppArmor profile, it lets wg open no key file of the agent. */
const CONFINED_WG = `#!/bin/sh
case "$*" in *" /var/"* | *" /run/"* | *" /tmp/"*) echo "fopen: Permission denied" >&2; exit 1 ;; esac
exec /var/tmp/real-wg "$@"`
/** Longer than the proxy's retry interval. */
const WEB_SERVER_DOWNTIME_MS = 12_000
let fleet: LabFleet

/** The exit code, followed by all output. */
async function run(command: string): Promise<string> {
  const { code, stdout, stderr } = await flotilla(command.split(' '), { ...fleet.product, timeoutMs: 150_000 })
  return `${code} ${stderr}${stdout}`
}

/** Works across a restart of the agent. */
async function onM2(script: string): Promise<string> {
  const { code, stdout, stderr } = await labFaults(fleet.product).exec('m2', ['sh', '-ec', script], {
    timeoutMs: 90_000,
  })
  assert.is(code, 0, `${script}: ${stderr}`)
  return stdout
}

const matches = (read: () => Promise<string>, expected: RegExp) => untilMatches(read, expected, { timeoutMs: 15_000 })
const readAddresses = () => fleet.kubectl('get', 'ingress', 'site', '-o', 'jsonpath={..ip}')
const readProxyState = () =>
  fleet.kubectl('get', 'machine', 'm2', '-o', 'jsonpath={..conditions[?(@.type=="IngressReady")]}')
const ONE_ADDRESS = /^\S+$/
const TWO_ADDRESSES = /^\S+ \S+$/

async function createIngress(): Promise<AsyncDisposable> {
  await fleet.kubectl('create', 'ingress', 'site', '--rule', 'site.example/*=site:80')
  return { [Symbol.asyncDispose]: async () => void (await fleet.kubectl('delete', 'ingress', 'site')) }
}

test.before(async () => {
  fleet = await startLabFleet(2)
  assert.match(await run('network set vxlan'), /^0 .*Every machine uses vxlan/s)
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  if (fleet) removeTree(fleet.product.dataDir)
})

test('a switch to WireGuard waits for a taken port and for broken tools, and works with a confined wg', async () => {
  await onM2(START_VPN)
  await matches(() => run('network set wireguard --dry-run'), /^1 warning: .* m2: UDP port 51820 is in use/)
  assert.match(await run('network set wireguard --timeout 3s'), /^1 .*still uses vxlan.*"flotilla network set vxlan"/s)
  assert.match(await run('status'), /waits for m2: UDP port 51820 is in use/)
  assert.match(await run('network'), /Backend: +vxlan .*not encrypted.*m1 +\S+ +ready\nm2 +\S+ +ready/s)
  assert.match(await run('network set vxlan'), /^0 /)
  assert.not.match(await run('status'), 'WireGuard')

  await onM2('cp /usr/bin/wg /var/tmp/real-wg; cp /bin/false /var/tmp/wg; mount --bind /var/tmp/wg /usr/bin/wg')
  await run('network set wireguard --port 51821 --no-wait')
  await matches(() => run('network'), /Pending: .* m2: a trial WireGuard device failed/)
  await onM2(`echo '${CONFINED_WG}' >/var/tmp/wg`)
  assert.match(await run('network set wireguard'), /^0 .*Every machine uses wireguard on UDP port 51821/s)
  assert.match(await run('why machine/m2'), 'peer m1: direct')

  await onM2('systemctl stop vpn')
  assert.match(await run('network set wireguard --port 51820'), /^0 /)
  assert.is((await onM2('wg show all listen-port')).trim(), 'flannel.wg\t51820')
})

test('a web server keeps its port while it and the agent restart, until the port is handed over', async () => {
  await onM2(START_WEB_SERVER)
  await using _ingress = await createIngress()
  await matches(readProxyState, /PortInUse/)
  await onM2('systemctl stop web; systemctl restart flotilla-agent')
  await holdFault(WEB_SERVER_DOWNTIME_MS)
  assert.match(await onM2(`${START_WEB_SERVER}; ss -Hltnp sport = :80`), 'busybox')

  assert.match(await run('ingress exclude m2'), /^0 m2 is excluded/)
  assert.not.match(await run('why machine/m2'), 'PortInUse')
  await matches(readAddresses, ONE_ADDRESS)
  assert.match(await run('ingress include m2 --timeout 10s'), /^1 error: m2: port 80 is in use/)
  await onM2('systemctl stop web')
  assert.match(await run('ingress include m2'), /^0 m2 serves the Ingress/)
  await matches(readAddresses, TWO_ADDRESSES)
})

const FIREWALL_SCRIPTS = {
  ufw: {
    enable:
      'cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw; ufw allow 10250/tcp; ufw --force enable',
    disable: 'ufw disable',
  },
  firewalld: {
    enable: 'firewall-offline-cmd --add-port 10250/tcp; systemctl start firewalld; firewall-cmd --state',
    disable: 'systemctl stop firewalld',
  },
}

for (const [name, { enable, disable }] of Object.entries(FIREWALL_SCRIPTS))
  test(`a machine on which ${name} blocks port 80 is no address of the Ingress, until the printed command is run`, async () => {
    const root = `/proc/${await findInitPid(fleet.product.dataDir, 'm2')}/root`
    cpSync(join(rootOf(FIREWALLS), 'etc'), `${root}/etc`, { recursive: true })
    await onM2(enable)
    await using _ingress = await createIngress()
    await matches(readProxyState, /FirewallBlocked/)
    await matches(readAddresses, ONE_ADDRESS)
    const command = /blocks port 80; run "([^"]+)"/.exec(await run('status'))?.[1]
    assert.ok(command, 'the status has a remedy')
    await onM2(command)
    await matches(readAddresses, TWO_ADDRESSES)
    await onM2(disable)
  })

test.run()
