/** The agent's reading of real iptables and nftables rules. */

import { networkInterfaces } from 'node:os'
import * as assert from 'uvu/assert'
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

test.before(async () => {
  await shell(
    'ip link add eth0 up type veth peer name peer0; ip link set peer0 up; ip address add 192.0.2.1/24 dev eth0',
  )
  await until(() => networkInterfaces().eth0, { what: 'eth0 is up' })
})

for (const [name, [script, expected]] of Object.entries(CASES))
  test(`${name}: ${expected.join(' and ') || 'no port'} is reported, until the printed command opens it`, async () => {
    await shell(`${iptables('-P INPUT ACCEPT', '-F', '-X')}; nft 'add table inet host; delete table inet host'`)
    await shell(script)
    const blocked = await findBlockedPorts(FLEET)
    assert.equal(
      blocked.map(({ port }) => port),
      expected,
    )
    for (const { command } of blocked) await shell(command)
    assert.equal(await findBlockedPorts(FLEET), [])
  })

test.run()
