/** Which iptables rules the agent adds, and where, for the rule sets of Docker, ufw and an administrator. */

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { planAccepts } from '../../../../node-agent/network/firewall.ts'
import { NO_MESH, type Route } from '../../../../node-agent/network/mesh.ts'
import { SERVICE_NETWORK } from '../../../support/network/service-network.ts'

const test = suite('iptables rules for the pod network')

const ranges = {
  own: '10.244.1.0/24',
  all: ['10.244.0.0/16'],
  isMasqueraded: true,
  isTunneled: true,
  services: SERVICE_NETWORK,
}
const network = { ranges, routes: new Map<string, Route>() }
const ACCEPT = '-m comment --comment flotilla -j ACCEPT'
const filter = (input: string, ...lines: readonly string[]) =>
  ['*filter', `:INPUT ${input} [0:0]`, ':FORWARD ACCEPT [0:0]', ...lines, 'COMMIT', ''].join('\n')
const DOCKER_20 = [':DOCKER-USER - [0:0]', '-A FORWARD -j DOCKER-USER']
const DOCKER_28 = [':DOCKER-FORWARD - [0:0]', ...DOCKER_20]
const rawOf = (lines: readonly string[]) => lines.filter((line) => line.includes(' PREROUTING '))

test('a machine that filters nothing gets no rules', () => {
  for (const saved of ['', filter('ACCEPT')]) assert.equal(planAccepts(network, saved), [])
})

test('only Docker 28 needs a raw rule, which admits the pod network and direct peers alone', () => {
  assert.equal(rawOf(planAccepts(network, filter('ACCEPT', ...DOCKER_20))), [])
  const routes = new Map([['10.244.2.0/24', { via: '192.0.2.2', link: 'eth0', onlink: false }]])
  assert.equal(rawOf(planAccepts({ ranges, routes }, filter('ACCEPT', ...DOCKER_28))), [
    `-I PREROUTING -s 10.244.0.0/16 -d 10.244.1.0/24 ${ACCEPT}`,
    `-I PREROUTING -s 192.0.2.2 -d 10.244.1.0/24 ${ACCEPT}`,
  ])
})

test("INPUT rules follow the administrator's rules and precede the default", () => {
  const first = (saved: string) => planAccepts(network, saved).find((line) => line.startsWith('-I INPUT'))
  const at = (position: number) => `-I INPUT ${position} -i flotilla-pods ${ACCEPT}`
  const own = '-A INPUT -p tcp -m tcp --dport 22 -j DROP'
  assert.is(first(filter('ACCEPT', own)), undefined)
  assert.is(first(filter('DROP', own)), at(2))
  assert.is(first(filter('ACCEPT', own, '-A INPUT -j REJECT --reject-with icmp-host-prohibited')), at(2))
  const ufw = ['before-logging', 'before', 'after', 'reject'].map((chain) => `-A INPUT -j ufw-${chain}-input`)
  assert.is(first(filter('DROP', ...ufw)), at(3))
})

test("pods are forwarded after the administrator's rules, but not to Docker's networks", () => {
  const docker = [...DOCKER_20, '-A FORWARD -o br-0123456789ab -j DOCKER', '-A FORWARD -o flotilla-pods -j DOCKER']
  const forward = (saved: string) => planAccepts(network, saved).filter((line) => line.includes(' FORWARD '))
  const isolation = '-I FORWARD 4 -i flotilla-pods -o br-0123456789ab -m comment --comment flotilla -j DROP'
  assert.equal(forward(filter('ACCEPT', ...docker)), [isolation])
  assert.equal(forward(filter('ACCEPT', ...docker, '-A FORWARD -j REJECT')), [
    isolation,
    `-I FORWARD 5 -i flotilla-pods ${ACCEPT}`,
    `-I FORWARD 6 -o flotilla-pods -m conntrack --ctstate RELATED,ESTABLISHED,DNAT ${ACCEPT}`,
  ])
})

test('with Docker 28, other hosts cannot route to pods even if the policy accepts', () => {
  const drops = (docker: string[]) =>
    planAccepts(network, filter('ACCEPT', ...docker)).filter((line) => line.endsWith('DROP'))
  assert.equal(drops(DOCKER_20), [])
  assert.equal(drops(DOCKER_28), [
    '-I FORWARD 2 -o flotilla-pods -m conntrack ! --ctstate RELATED,ESTABLISHED,DNAT -m comment --comment flotilla -j DROP',
  ])
})

test('a machine that denies outgoing traffic still reaches pods', () => {
  const planned = planAccepts(network, filter('ACCEPT', ':OUTPUT DROP [0:0]'))
  assert.equal(planned, ['*filter', `-I OUTPUT 1 -d 10.244.0.0/16 ${ACCEPT}`, 'COMMIT'])
})

test('rules that are in place are not written again, and are removed with the network', () => {
  const added = planAccepts(network, filter('DROP', ...DOCKER_20)).filter((line) => line.startsWith('-I'))
  const saved = filter('DROP', ...DOCKER_20, ...added.map((line) => line.replace(/^-I (\S+)(?: \d+)?/, '-A $1')))
  assert.equal(planAccepts(network, saved), [])
  assert.is(planAccepts(NO_MESH, saved).filter((line) => line.startsWith('-D')).length, added.length)
})

test.run()
