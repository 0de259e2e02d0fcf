/** The network configurations of platforms become systemd-networkd files. */
import { mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { applyNetwork } from '../../../../node-agent/cloud-config/network/apply.ts'
import type { NetworkSource } from '../../../../node-agent/cloud-config/network/read.ts'
import { suiteOf } from '../../../support/requirements.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suiteOf('network configurations of platforms', { needs: ['root'] })

/** Returns each file on one line, and the warnings or the error. */
async function applied(text: string, format: NetworkSource['format'] = 'cloud-init', root = tempDir()) {
  const logged: string[] = []
  const print = async (line: string) => void logged.push(line)
  await applyNetwork({ name: 'N', format, bytes: Buffer.from(text) }, { root, print, isInactive: () => false }).catch(
    ({ message }) => print(`N: ${message}`),
  )
  const directory = join(root, 'etc/systemd/network')
  const names = readdirSync(root).length === 0 ? [] : readdirSync(directory)
  const contentOf = (name: string) => readFileSync(join(directory, name), 'utf8').trim().replaceAll(/\n+/g, ' ')
  const files = Object.fromEntries(names.map((name) => [name.replace('zy-platform-', ''), contentOf(name)]))
  return { files, problems: logged.filter((line) => line.startsWith('N: ')) }
}

const MAC = '52:54:00:12:34:56'
const STATIC = `[Match] MACAddress=${MAC} Type=ether [Network] DHCP=no Address=192.0.2.50/24 Address=2001:db8::50/64 DNS=192.0.2.53 [Route] Gateway=192.0.2.1 GatewayOnLink=yes [Route] Destination=10.0.0.0/8 Gateway=192.0.2.2 GatewayOnLink=yes`

const VERSION_1 = `version: 1
config:
  - type: physical
    name: eth0
    mac_address: ${MAC}
    subnets:
      - {type: static, address: 192.0.2.50, netmask: 255.255.255.0, gateway: 192.0.2.1}
      - {type: static6, address: '2001:db8::50/64'}
  - {type: route, destination: 10.0.0.0/8, gateway: 192.0.2.2}
  - {type: nameserver, address: [192.0.2.53], search: }
`

const VERSION_2 = `network:
  version: 2
  ethernets:
    eth0:
      match: {macaddress: ${MAC}}
      set-name: eth0
      dhcp4: no
      addresses: [192.0.2.50/255.255.255.0, '2001:db8::50/64']
      gateway4: 192.0.2.1
      routes: [{to: 10.0.0.0/8, via: 192.0.2.2}]
      nameservers: {addresses: [192.0.2.53]}
`

test('network config versions 1 and 2 yield the same file, also with Windows encoding', async () => {
  for (const text of [VERSION_1, VERSION_2, `\ufeff${VERSION_2.replaceAll('\n', '\r\n')}`])
    assert.equal(await applied(text), { files: { 'eth0.network': STATIC }, problems: [] })
})

test("OpenStack's bonds and VLANs become virtual devices", async () => {
  const data = {
    links: [
      { id: 'tap1', type: 'phy', ethernet_mac_address: MAC, mtu: null },
      { id: 'a-long-identifier-of-a-bond', type: 'bond', bond_links: ['tap1'], bond_mode: '802.3ad', bond_miimon: 100 },
      { id: 'v', type: 'vlan', vlan_link: 'a-long-identifier-of-a-bond', vlan_id: 7 },
    ],
    networks: [
      {
        link: 'v',
        type: 'ipv6',
        ip_address: '2001:db8::50',
        netmask: 'ffff:ffff:ffff:ff00::',
        routes: [{ network: '::', netmask: '::', gateway: 'fe80::1' }],
      },
    ],
    services: [{ type: 'dns', address: '2001:db8::53' }],
  }
  assert.equal(await applied(JSON.stringify(data), 'openstack'), {
    problems: [],
    files: {
      'tap1.network': `[Match] PermanentMACAddress=${MAC} Type=ether [Link] RequiredForOnline=no [Network] DHCP=no LinkLocalAddressing=no Bond=bond0`,
      'bond0.netdev': '[NetDev] Name=bond0 Kind=bond [Bond] Mode=802.3ad MIIMonitorSec=100ms',
      'bond0.network': '[Match] Name=bond0 [Link] RequiredForOnline=no [Network] DHCP=no VLAN=vlan7',
      'vlan7.netdev': '[NetDev] Name=vlan7 Kind=vlan [VLAN] Id=7',
      'vlan7.network':
        '[Match] Name=vlan7 [Network] DHCP=no Address=2001:db8::50/56 DNS=2001:db8::53 [Route] Destination=::/0 Gateway=fe80::1 GatewayOnLink=yes',
    },
  })
})

test('an invalid configuration leaves the earlier files, and a valid one replaces them', async () => {
  const root = tempDir()
  const { files } = await applied(VERSION_1, 'cloud-init', root)
  for (const [text, expected] of [
    [VERSION_1.replace('255.255.255.0', '255.0.255.0'), 'not a valid netmask'],
    [VERSION_2.replace('/255.255.255.0', ''), 'has no prefix length'],
    [VERSION_2.replace('192.0.2.1', 'router'), 'ethernets.eth0.gateway4: expected an IP address'],
    ['version: 2\nvlans: {v: {id: 1, link: eth9}}', 'eth9, which is not defined'],
    ['version: 3', 'must be 1 or 2'],
  ] as const) {
    const result = await applied(text, 'cloud-init', root)
    assert.equal(result.files, files)
    assert.match(result.problems.join(), expected)
  }
  assert.equal(
    await applied(
      'version: 2\nethernets: {all: {match: {name: en*}, dhcp4: true, wakeonlan: true}}',
      'cloud-init',
      root,
    ),
    {
      files: { 'all.network': '[Match] Name=en* Type=ether [Network] DHCP=ipv4 [DHCPv4] UseMTU=yes UseDomains=yes' },
      problems: ['N: warning: ethernets.all.wakeonlan is not supported and is ignored: write a .network file for it'],
    },
  )
  assert.equal(await applied('network: {config: disabled}', 'cloud-init', root), { files: {}, problems: [] })
})

test("a machine's only network interface is matched regardless of its name", async () => {
  const root = tempDir()
  const config = 'version: 2\nethernets: {eth0: {addresses: [192.0.2.50/24]}}'
  mkdirSync(join(root, 'sys/class/net/ens18/device'), { recursive: true })
  assert.match((await applied(config, 'cloud-init', root)).files['eth0.network'] ?? '', 'Name=ens18 ')
  mkdirSync(join(root, 'sys/class/net/ens19/device'), { recursive: true })
  assert.equal((await applied(config, 'cloud-init', root)).problems, [
    'N: warning: this machine has no interface eth0: see "ip link"',
  ])
})

test.run()
