// deadline: 1200 s
/** The checks of `flotilla machine add` refuse unsuitable hosts without changing them, and their remedies work. */
import * as assert from 'uvu/assert'
import { labNames } from '../../../bin/lab/names.ts'
import { insertRouter } from '../../support/lab/nat-fleet.ts'
import { PRIVATE_ADDRESS } from '../../support/lab/nat-router.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { openSshHosts, type SshHosts } from './hosts.ts'

const test = suiteOf('the checks of machine add', { needs: ['lab', 'mmdebstrap', 'sshd'] })
const step = scenario(test)
const NAMES = ['a', 'b', 'c', 'd']
const INSTALL = 'DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends'
const UFW = `${INSTALL} ufw && ufw logging off && ufw allow 22/tcp && ufw --force enable`
const FIREWALLD = `${INSTALL} netbase firewalld && sed -i 's/^IPv6_rpfilter=.*/IPv6_rpfilter=no/' /etc/firewalld/firewalld.conf &&
systemctl restart firewalld && firewall-cmd --state`
const NFTABLES = `${INSTALL} nftables && nft 'table inet filter {
  chain input { type filter hook input priority 0; policy drop; iif lo accept; ct state established accept; tcp dport 22 accept; }
  chain forward { type filter hook forward priority 0; policy drop; }
}'`
const IPTABLES = `${INSTALL} iptables && iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT &&
iptables -A INPUT -p tcp --dport 22 -j ACCEPT && iptables -A INPUT -j DROP`
/** No input chain has this rule, so only a probe shows it, as with a provider's firewall. */
const HIDDEN_FILTER = `nft 'table ip provider { chain early { type filter hook prerouting priority 0; udp dport 8472 drop; }; }'`
const SNAPSHOT = `find /etc /usr/bin /usr/local /var/lib/{apt,dpkg} /var/cache/apt /var/tmp /tmp -type f -printf '%p %T@\\n' | sort
ss -Hltunp | grep -c perl || true`
let hosts: SshHosts

async function succeeds(command: string): Promise<string> {
  const { code, output } = await hosts.workstation(command)
  assert.is(code, 0, `${command}\n${output}`)
  return output
}

async function snapshot(): Promise<string[]> {
  const read = async (name: string) => (await hosts.on(name, SNAPSHOT)).split('\n').map((line) => `${name}: ${line}`)
  return (await Promise.all(NAMES.map(read))).flat()
}

async function assertRefused(args: string, ...expected: RegExp[]): Promise<string> {
  const before = await snapshot()
  const { code, output } = await hosts.workstation(`flotilla machine add ${args}`)
  for (const pattern of [...expected, /^error: no host was changed/m])
    assert.match(output, pattern, `expected ${pattern} in:\n${output}`)
  assert.is(code, 1, output)
  const after = await snapshot()
  const added = after.filter((line) => !before.includes(line))
  const removed = before.filter((line) => !after.includes(line))
  assert.equal({ added, removed }, { added: [], removed: [] })
  return output
}

/** The commands in the findings about a host. */
function remedy(output: string, name: string): string {
  const findings = output.split(/^(?=\S)/m).filter((text) => new RegExp(`^(?:root@|machine )${name}:`).test(text))
  return findings.flatMap((text) => text.match(/^ {4}.*/gm) ?? []).join('\n')
}

async function pasteRemedies(output: string): Promise<void> {
  await Promise.all(NAMES.map((name) => hosts.on(name, `set -e\n${remedy(output, name)}`)))
}

async function assertPasses(args: string): Promise<void> {
  assert.not.match(await succeeds(`flotilla machine add --dry-run ${args}`), 'warning')
}

test.before(async () => {
  hosts = await openSshHosts(['ufw', 'firewalld', 'nftables', 'conntrack', 'wireguard-tools', 'wireguard-go'])
  await Promise.all([...NAMES.map(hosts.create), hosts.providePackage()])
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

test('a taken port, an old etcd and a host that is listed twice are reported together', async () => {
  const listen = `perl -MIO::Socket::INET -e 'my @s = map { IO::Socket::INET->new(LocalPort => shift, Listen => 1) } 1, 2; sleep'`
  await hosts.on('a', `systemd-run --unit=other ${listen} 80 6443`)
  await until(() => hosts.on('a', 'ss -Hltn sport 6443'), { what: 'the other service to listen' })
  await hosts.on('b', `printf '#!/bin/sh\\necho etcd Version: 3.3.25' | install /dev/stdin /usr/local/bin/etcd`)
  await hosts.on('a', 'rm -r /var/lib/apt/lists/*')
  try {
    await assertRefused(
      '--server root@a root@b root@c ssh://root@c',
      /^root@a: error: port 6443\/tcp \(API\) is in use by perl\n.*\n +systemctl disable --now other\.service$/m,
      /^root@a: warning: port 80\/tcp/m,
      /^root@b: error: it has etcd 3\.3\.25/m,
      /^ssh:\/\/root@c: error: it is the same host as root@c$/m,
    )
    await hosts.on('a', 'systemctl disable --now other.service')
    await assertPasses('root@a root@b')
  } finally {
    await hosts.on('a', 'systemctl stop other; apt-get -q update')
    await hosts.on('b', 'rm /usr/local/bin/etcd')
  }
})

step('ufw, firewalld and nftables are found, and pass with the printed rules', async () => {
  await Promise.all([hosts.on('a', UFW), hosts.on('b', FIREWALLD), hosts.on('c', NFTABLES)])
  await assertRefused('root@a', /^root@a: error: ufw blocks 6443\/tcp \(API\), 80\/tcp \(Ingress\), 443\/tcp/m)
  const args = '--server root@a root@b root@c'
  const output = await assertRefused(
    args,
    /^root@a: error: ufw blocks 6443.*2379.*2380.*8472.*80.*443/m,
    /^root@b: error: firewalld blocks/m,
    /^root@c: error: nftables blocks/m,
    /^root@c: error: nftables drops the traffic of Pods/m,
  )
  await pasteRemedies(output)
  await assertPasses(args)
})

step("a provider's firewall is found by the probes", async () => {
  await hosts.on('c', HIDDEN_FILTER)
  await assertRefused('root@a root@c', /^root@c: error: root@a cannot reach \S+ on 8472\/udp/m, /provider's firewall/)
  await hosts.on('c', 'nft delete table ip provider')
})

step('the fleet and its pod network work behind those rules', async () => {
  await succeeds('flotilla machine add root@a --lease-duration 2m && flotilla network set vxlan')
  assert.match(await succeeds('flotilla machine add root@a root@c'), /^root@c: ready as a machine$/m)
})

step("the members' firewalls are checked for a further host", async () => {
  await hosts.on('d', IPTABLES)
  const output = await assertRefused(
    '--server root@d',
    /^machine a: error: ufw blocks 8472.*2379.*2380/m,
    /^machine c: error: nftables blocks 8472\/udp \(VXLAN\)$/m,
    /^root@d: error: iptables blocks/m,
  )
  await pasteRemedies(output)
  await assertPasses('--server root@d')
  await hosts.on('d', 'iptables -F INPUT')
})

step("a member's name is refused without the advice to remove that member", async () => {
  const output = await assertRefused('root@d,name=a', /already has a machine named a\n.*root@d,name=NAME/)
  assert.not.match(output, 'machine remove')
})

step("a copy of a member's disk is refused, and joins after the remedy without harm to the original", async () => {
  const identity = () => succeeds(`flotilla get machine c -o json | grep -E '"(uid|machineID|bootID)"'`)
  const original = await identity()
  await succeeds(`set -e; ssh root@b 'cat >flotilla.deb && dpkg -i flotilla.deb' <dist/package/*.deb
    ssh root@c tar -C / -c etc/flotilla var/lib/flotilla | ssh root@b tar -C / -x
    ssh root@b systemctl enable --now flotilla-agent`)
  await pasteRemedies(await assertRefused('root@b', /^root@b: error: it has the credentials of machine c/m))
  assert.match(await succeeds('flotilla machine add root@b --lease-duration 2m'), /^root@b: ready as a machine$/m)
  assert.is(await succeeds('flotilla get machines | grep -cE "^[abc] +True "'), '3\n')
  assert.is(await identity(), original)
})

step('a host behind NAT joins only with WireGuard, and not as a server', async () => {
  const router = await insertRouter(await labNames(hosts.dataDir), 'd', hosts.machine('d').address)
  await router.run(`nft 'insert rule ip router forward ct status dnat accept
    table ip router { chain ssh { type nat hook prerouting priority dstnat; iifname eth0 tcp dport 22 dnat to ${PRIVATE_ADDRESS}; }; }'`)
  const output = await assertRefused('root@d', /^root@d: error: it appears to be behind NAT/m)
  await hosts.on('c', 'nft insert rule inet filter input udp dport 51820 accept')
  await succeeds(remedy(output, 'd'))
  await assertRefused('--server root@d', /A server must be reachable/)
  assert.match(await succeeds('flotilla machine add root@d'), /^root@d: ready as a machine$/m)
})

step('a member keeps its name until it is removed', async () => {
  await assertRefused('root@b,name=web', /^root@b: error: it has joined as b/m)
  await succeeds('flotilla machine remove b')
  assert.match(await succeeds('flotilla machine add root@b,name=web'), /^root@b: ready as a machine$/m)
  await succeeds('flotilla get machine web')
})

step('a member that has just lost power does not keep a host from joining', async () => {
  await hosts.create('e')
  await hosts.machine('c').kill()
  await succeeds('flotilla machine add --dry-run root@e')
})

test.run()
