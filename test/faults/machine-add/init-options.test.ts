// deadline: 900 s
/** `flotilla machine init` with all its options, servers behind 1:1 NAT, Ctrl-C, and a fleet from `machine add`. */
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { assertLegacyClients } from './exposure.ts'
import { openSshHosts, type Reply, type SshHosts } from './hosts.ts'

const test = suiteOf('machine init with options', { needs: ['lab', 'mmdebstrap', 'sshd'] })
const step = scenario(test)
const BEHIND_NAT = ['a', 'b']
const OPTIONS = '--pod-cidr 10.50.0.0/16 --service-cidr 10.51.0.0/16 --wireguard-port 51999 --lease-duration 40s'
const BLOCK_POD_NETWORK = `nft 'table ip wall { chain pre { type filter hook prerouting priority 0; iifname "flannel.wg" drop; }; }'`
let hosts: SshHosts

/** An unused address of the lab's network. */
const publicAddress = (name: string) => hosts.machine(name).address.replace(/\d+$/, `20${BEHIND_NAT.indexOf(name)}`)
const listHost = (name: string) => `root@${name},name=server-${name},address=${publicAddress(name)},label=site=${name}`

/** The host sees the others only at their public addresses, and no interface has its own. */
function translateAddresses(name: string): Promise<string> {
  const outgoing = BEHIND_NAT.map((host) => `ip daddr ${publicAddress(host)} dnat to ${hosts.machine(host).address};`)
  const others = BEHIND_NAT.filter((host) => host !== name)
  const incoming = others.map((host) => `ip saddr ${hosts.machine(host).address} snat to ${publicAddress(host)};`)
  const table = `table ip provider {
    chain outgoing { type nat hook output priority -110; ${outgoing.join(' ')} }
    chain incoming { type nat hook input priority 100; ${incoming.join(' ')} }
  }`
  return hosts.on(name, `apt-get -qq install nftables >/dev/null; echo '${table}' | nft -f -`)
}

async function flotilla(args: string, code: number, expected: readonly RegExp[], replies?: readonly Reply[]) {
  const result = await hosts.workstation(`flotilla ${args}`, replies)
  for (const pattern of expected) assert.match(result.output, pattern, `expected ${pattern} in:\n${result.output}`)
  assert.is(result.code, code, result.output)
}

test.before(async () => {
  hosts = await openSshHosts(['nftables', 'conntrack', 'wireguard-tools', 'wireguard-go'])
  await Promise.all([...BEHIND_NAT, 'other'].map(hosts.create))
  await Promise.all(BEHIND_NAT.map(translateAddresses))
  await hosts.providePackage()
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

test('a fleet from machine add keeps its defaults and names them, and machine init leaves it alone', async () => {
  const remedies = [/flotilla network set wireguard/, /flotilla legacy-clients deny/, /flotilla machine live-restore/]
  await flotilla('machine add --server root@other --kubeconfig other', 0, [...remedies, /pod network was not checked/])
  await flotilla('machine init root@other --kubeconfig other', 1, [...remedies, /belongs to an existing fleet/])
  await assertLegacyClients(hosts, 'allowed', { server: 'other', machine: 'other' })
  await hosts.destroy('other')
})

step('a run that is interrupted twice ends with the secure defaults and its options', async () => {
  const init = `machine init ${listHost('a')} ${OPTIONS}`
  await flotilla(init, 130, [/interrupted/], [[/creating a new fleet/, '\x03']])
  await flotilla(init, 130, [/interrupted/], [[/joining as a machine/, '\x03']])
  await assertLegacyClients(hosts, 'denied', { server: 'a', machine: 'a' })
  await flotilla(init, 0, [/^pod network: 10\.50\.0\.0\/16, encrypted/m, /live-restore is off, because Docker is not/])
  await flotilla('get service kubernetes', 0, [/10\.51\.0\.1 /])
  await flotilla('machine init root@a --pod-cidr 10.60.0.0/16', 1, [/this one uses 10\.50\.0\.0\/16/])
})

step('a further server inherits them, and is not ready until its pod network works', async () => {
  const add = `machine add --server ${listHost('b')}`
  await hosts.on('b', BLOCK_POD_NETWORK)
  await flotilla(add, 1, [/^root@b: joined as .* its pod network is not ready: .*UDP port 51999/m, /not ready: root@b/])
  await hosts.on('b', 'nft delete table ip wall')
  await flotilla(add, 0, [/^root@b: ready as a machine and a server$/m, /2 of 2 members are healthy/])

  await assertLegacyClients(hosts, 'denied', { server: 'b', machine: 'b' })
  await flotilla(
    'cluster members -o json',
    0,
    BEHIND_NAT.map((name) => new RegExp(`${publicAddress(name)}:2380`)),
  )
  for (const name of BEHIND_NAT) {
    await flotilla(`get machines -o wide -l site=${name}`, 0, [
      new RegExp(`^server-${name} .* ${publicAddress(name)} `, 'm'),
    ])
    assert.is(await hosts.on(name, 'wg show flannel.wg listen-port'), '51999')
    assert.is(await hosts.on(name, 'cat /etc/flotilla/{agent,controllers,server}.env | grep -c \'="40s"\''), '3')
  }
})

test.run()
