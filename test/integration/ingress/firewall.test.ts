/** The agent's and the installer's reading of real iptables and nftables rules. */

import { networkInterfaces } from 'node:os'
import * as assert from 'uvu/assert'
import {
  blocks,
  type Firewall,
  formatOpening,
  listMissingPodRules,
  type Opening,
  parseFirewalls,
} from '../../../bin/install/remote/checks/firewalls.ts'
import { loadScript } from '../../../bin/install/remote/scripts.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { findBlockedPorts } from '../../../node-agent/ingress/firewall/blocked-ports.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('the check of the host firewall', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'iptables'] })
const FLEET = { ranges: () => [], machines: () => new Map([['m2', '192.0.2.2']]) }
const shell = (script: string) => runOrThrow('sh', ['-ec', script])
const iptables = (...rules: string[]) => rules.map((rule) => `iptables ${rule}`).join('\n')
const nft = (policy: string, rules: string, others = '') =>
  `nft 'table inet host { ${others} chain input { type filter hook input priority 0; policy ${policy}; ${rules}; }; }'`
const DENY = ['-P INPUT DROP', '-A INPUT -i lo -j ACCEPT', '-A INPUT -m state --state ESTABLISHED -j ACCEPT']

const CASES: Readonly<Record<string, readonly [script: string, blocked: readonly number[]]>> = {
  'no rules': ['', []],
  'only SSH': [iptables(...DENY, '-A INPUT -p tcp --dport 22 -j ACCEPT', '-A INPUT -j LOG'), [80, 443]],
  'only other machines': [iptables(...DENY, '-A INPUT -s 192.0.2.2 -j ACCEPT'), [80, 443]],
  'only a load balancer': [iptables(...DENY, '-A INPUT -s 192.0.2.9 -j ACCEPT'), []],
  'a trusted interface': [iptables(...DENY, '-A INPUT -i eth+ -j ACCEPT'), []],
  'a range in another chain': [
    iptables(...DENY, '-N web', '-A web -p tcp -m multiport --dports 22,70:90 -j ACCEPT', '-A INPUT -j web'),
    [443],
  ],
  'one rejected port': [
    iptables('-A INPUT ! -i lo -p tcp --dport 80 -m comment --comment "no -j ACCEPT" -j REJECT'),
    [80],
  ],
  'a banned client': [iptables('-A INPUT -s 192.0.2.9 -j DROP'), []],
  'an allowlist that returns': [
    iptables('-N cdn', '-A cdn -s 192.0.2.9 -j RETURN', '-A cdn -j DROP', '-A INPUT -j cdn'),
    [],
  ],
  'nftables with one dropped port': [nft('accept', 'tcp dport 80 counter drop'), [80]],
  'nftables with a rate limit': [nft('accept', 'tcp dport 80 limit rate over 9/second drop'), []],
  'nftables that denies by default': [
    nft(
      'drop',
      'ct state vmap { established : accept, invalid : drop }; iif lo accept; udp dport 80 accept; tcp dport { 22, 400-500 } accept',
    ),
    [80],
  ],
  'nftables with a named set': [
    nft('drop', 'tcp dport @open accept', 'set open { type inet_service; elements = { 80, 443 }; };'),
    [],
  ],
  'nftables with zones': [
    nft(
      'accept',
      'ct status dnat accept; iifname "docker0" accept; goto public',
      'chain public { meta l4proto { icmp, ipv6-icmp } accept; tcp dport 80 ct state { new, untracked } accept; reject; };',
    ),
    [443],
  ],
}

async function replaceRules(script: string): Promise<void> {
  await shell(`${iptables('-P INPUT ACCEPT', '-F', '-X')}; nft 'add table inet host; delete table inet host'`)
  await shell(script)
}

/** The stub keeps the script from querying the systemd of the test's host. */
async function readAsInstaller(): Promise<Firewall[]> {
  return parseFirewalls(await shell(`systemctl() { false; }\n${loadScript('firewalls')}`))
}

test.before(async () => {
  await shell(
    'ip link add eth0 up type veth peer name peer0; ip link set peer0 up; ip address add 192.0.2.1/24 dev eth0',
  )
  await until(() => networkInterfaces().eth0, { what: 'eth0 is up' })
})

for (const [name, [script, expected]] of Object.entries(CASES))
  test(`${name}: ${expected.join(' and ') || 'no port'} is reported, until the printed command opens it`, async () => {
    await replaceRules(script)
    const blocked = await findBlockedPorts(FLEET)
    assert.equal(
      blocked.map(({ port }) => port),
      expected,
    )
    for (const { command } of blocked) await shell(command)
    assert.equal(await findBlockedPorts(FLEET), [])
  })

const TUNNEL: Opening = { port: { number: 8472, protocol: 'udp', purpose: 'VXLAN' }, source: '192.0.2.2' }
const portSet = (port: number) => `set open { type inet_service; elements = { ${port} }; };`
const portMap = (port: number) => `map open { type inet_service : verdict; elements = { ${port} : accept }; };`
const TUNNEL_CASES: Readonly<Record<string, readonly [script: string, isBlocked: boolean]>> = {
  'a final drop': [iptables('-A INPUT -p tcp --dport 8472 -j ACCEPT', '-A INPUT -j DROP'), true],
  'a trusted network': [iptables(...DENY, '-A INPUT -s 192.0.2.0/24 -j ACCEPT'), false],
  'an unused chain': [iptables(...DENY, '-N unused', '-A unused -p udp --dport 8472 -j ACCEPT'), true],
  "a VPN's own chain": [iptables(...DENY, '-N vpn', '-A vpn -i tailscale0 -j ACCEPT', '-A INPUT -j vpn'), true],
  'a chain for a trusted link': [nft('drop', 'iifname "wg0" jump trusted', 'chain trusted { accept; };'), true],
  'a chain for the port': [nft('drop', 'udp dport 8472 jump peers', 'chain peers { iifname "eth1" accept; };'), false],
  'a chain for the uplink': [nft('drop', 'iifname "eth0" jump wan', 'chain wan { udp dport 8472 accept; };'), false],
  'another sender': [nft('drop', 'iifname "flannel*" accept; ip saddr 192.0.2.3 udp dport 8472 accept'), true],
  'a drop before the accept': [nft('accept', 'udp dport 8472 drop; udp dport 8000-9000 accept'), true],
  'a set with the port': [nft('drop', 'udp dport @open accept', portSet(8472)), false],
  'a set without the port': [nft('drop', 'udp dport @open accept', portSet(53)), true],
  'a map with the port': [nft('drop', 'udp dport vmap @open', portMap(8472)), false],
  'a map without the port': [nft('drop', 'udp dport vmap @open', portMap(53)), true],
  'a concatenation': [nft('drop', 'ip saddr . udp dport { 192.0.2.2 . 8472 } accept'), false],
}

for (const [name, [script, isBlocked]] of Object.entries(TUNNEL_CASES))
  test(`${name}: the installer finds the tunnel ${isBlocked ? 'closed, until its command runs' : 'open'}`, async () => {
    const findBlocking = async () => (await readAsInstaller()).filter((firewall) => blocks(firewall, TUNNEL))
    await replaceRules(script)
    const blocking = await findBlocking()
    assert.is(blocking.length, isBlocked ? 1 : 0)
    for (const firewall of blocking) await shell(formatOpening(firewall, TUNNEL))
    assert.equal(await findBlocking(), [])
  })

test("the installer's rules for pods are needed once, and open no port", async () => {
  const forward = 'chain forward { type filter hook forward priority 0; counter reject; };'
  await replaceRules(nft('drop', 'iif lo accept; ct state established accept; tcp dport 22 accept', forward))
  const commands = (await readAsInstaller()).flatMap(listMissingPodRules).join('\n')
  assert.match(commands, 'inet host input')
  assert.match(commands, 'inet host forward')
  await shell(commands)
  const firewalls = await readAsInstaller()
  assert.equal(firewalls.flatMap(listMissingPodRules), [])
  assert.ok(firewalls.some((firewall) => firewall.deniesByDefault && blocks(firewall, { port: TUNNEL.port })))
})

test.run()
