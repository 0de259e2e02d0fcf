/** Parsing the output of ss, and attributing ports to their owners. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ListeningSocket } from '../../../../node-agent/units/driver.ts'
import { createListenerTracker, filterTransientSockets, groupSockets } from '../../../../node-agent/units/listeners.ts'
import type { DesiredUnit } from '../../../../node-agent/units/plan.ts'
import { parseSockets } from '../../../../node-agent/units/systemd/listening.ts'
import { until } from '../../../support/until.ts'

const test = suite('listening sockets')

const ID = 'a'.repeat(64)
const SS_OUTPUT = `udp UNCONN 0      0      127.0.0.53%lo:53    0.0.0.0:* cgroup:/system.slice/systemd-resolved.service
tcp LISTEN 0      5            0.0.0.0:8080  0.0.0.0:* cgroup:/system.slice/system-web.slice/web@1.service/own
tcp LISTEN 0      511                *:80          *:* cgroup:/system.slice/docker-${ID}.scope
tcp LISTEN 0      511             [::]:81       [::]:* cgroup:/docker/${ID}
udp UNCONN 0      0      [fe80::1%eth0]:546     [::]:*
udp UNCONN 0      0            0.0.0.0:51820 0.0.0.0:* cgroup:/
`

test('each socket belongs to the unit of its cgroup', () => {
  assert.equal(
    parseSockets(SS_OUTPUT, '/').map(({ protocol, address, port, unit, container }) => [
      `${protocol} ${address} ${port}`,
      unit,
      container,
    ]),
    [
      ['UDP 127.0.0.53 53', 'systemd-resolved.service', undefined],
      ['TCP 0.0.0.0 8080', 'web@1.service', undefined],
      ['TCP :: 80', `docker-${ID}.scope`, ID],
      ['TCP :: 81', undefined, ID],
      ['UDP fe80::1 546', undefined, undefined],
      ['UDP 0.0.0.0 51820', undefined, undefined],
    ],
  )
})

test('a user manager reports only its own units', () => {
  const own = '/user.slice/user-1.slice/user@1.service'
  const reported = (path: string) => parseSockets(`tcp LISTEN 0 5 0.0.0.0:1 0.0.0.0:* cgroup:${path}\n`, own)[0]?.unit
  assert.equal(
    [reported(`${own}/app.slice/web.service`), reported('/system.slice/web.service')],
    ['web.service', undefined],
  )
})

const socket = (port: number, unit?: string, more: Partial<ListeningSocket> = {}): ListeningSocket => ({
  port,
  protocol: 'TCP',
  address: '0.0.0.0',
  ...(unit !== undefined && { unit }),
  ...more,
})

test('ports are assigned to a unit, pod or the machine, deduplicated, sorted and bounded', () => {
  const many = Array.from({ length: 99 }, (_, at) => socket(at + 1_000, 'many.service'))
  const { units, others } = groupSockets(
    [socket(90, 'web.service'), socket(80, 'web.service'), socket(80, 'web.service'), socket(22, 'ssh.service')].concat(
      [socket(70, 'docker-a.scope', { container: 'a' }), socket(60, undefined, { container: 'b' }), ...many],
    ),
    new Set(['web.service', 'many.service']),
    (container) => container === 'a',
  )
  assert.equal(
    units.get('web.service')?.map(({ port }) => port),
    [80, 90],
  )
  assert.is(units.get('many.service')?.length, 32)
  assert.equal(others, [
    { port: 22, protocol: 'TCP', address: '0.0.0.0', unit: 'ssh.service' },
    { port: 60, protocol: 'TCP', address: '0.0.0.0' },
  ])
})

test('a transient UDP client socket is not reported', () => {
  const udp = (port: number) => socket(port, 'a.service', { protocol: 'UDP' })
  assert.equal(filterTransientSockets([udp(53), udp(40_000), udp(50_000), socket(40_000)], [udp(50_000)]), [
    udp(53),
    udp(50_000),
    socket(40_000),
  ])
})

test('an unavailable scan reports nothing and is not retried constantly', async () => {
  const stop = new AbortController()
  const reported: unknown[] = []
  let polls = 0
  const listens = createListenerTracker({
    driver: { listening: async () => void polls++ },
    machineName: 'm1',
    state: { observed: new Map() },
    isPodContainer: () => false,
    signal: stop.signal,
    onHostSockets: (others) => reported.push(others),
    onChange: (uid) => reported.push(uid),
  })
  const desired = [{ uid: 'u1', unitName: 'web.service', holder: 'm1' }] as DesiredUnit[]
  listens.sync(desired)
  await until(() => polls > 0, { what: 'a look' })
  for (let round = 0; round < 100; round++) listens.sync(desired)
  assert.equal([polls, reported, listens.get('web.service')], [1, [], {}])
  stop.abort()
})

test('a new listener is reported, and no scan runs while nothing changes', async () => {
  const stop = new AbortController()
  const changed: string[] = []
  let polls = 0
  const listens = createListenerTracker({
    driver: { listening: async () => [socket(80, 'web.service'), socket(++polls, 'ssh.service')] },
    machineName: 'm1',
    state: { observed: new Map() },
    isPodContainer: () => false,
    onHostSockets: () => {},
    onChange: (uid) => changed.push(uid),
    signal: stop.signal,
  })
  const desired = [{ uid: 'u1', unitName: 'web.service', holder: 'm1' }] as DesiredUnit[]
  assert.equal(listens.get('web.service'), {})
  for (let round = 0; round < 100; round++) listens.sync(desired)
  await until(() => changed.length > 0, { what: 'the port' })
  assert.equal([changed, polls], [['u1'], 1])
  assert.equal(listens.get('web.service').listens?.[0]?.port, 80)
  stop.abort()
})

test.run()
