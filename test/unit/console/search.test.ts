import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseSearchQuery } from '../../../bin/console/page/search.ts'
import { machineOn, parsePortQuery, podOn, serviceOn, unitOn } from '../../../bin/console/page/workloads/ports.ts'
import type { Pod, Service } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'

const test = suite('search queries')

test('only valid port numbers are parsed as ports', () => {
  const ports = ['8080', 'port 8080', ':8080', 'web', '80801', '0', 'port'].map(parsePortQuery)
  assert.equal(ports, [8080, 8080, 8080, undefined, undefined, undefined, undefined])
})

test('a query is parsed into names, a label, a port or a command', () => {
  const cases: Readonly<Record<string, object>> = {
    ' web  api ': { text: 'web api', nameFilter: '' },
    'web 8080': { text: 'web 8080', nameFilter: 'web', port: 8080 },
    'port 8080': { text: 'port 8080', nameFilter: '', port: 8080 },
    'app=web': { text: 'app=web', nameFilter: '', label: 'app=web' },
    'Restart web': {
      text: 'Restart web',
      nameFilter: '',
      command: { title: 'Restart', targetKind: 'unit', text: 'web' },
    },
    restart: { text: 'restart', nameFilter: '' },
    'constructor x': { text: 'constructor x', nameFilter: '' },
  }
  for (const [typed, wanted] of Object.entries(cases)) assert.equal(parseSearchQuery(typed), wanted, typed)
})

test('a port search finds declared listeners and the Services that forward to them', () => {
  const metadata = { name: 'web', namespace: 'shop' }
  const service = { metadata, spec: { clusterIP: '10.3.0.9', ports: [{ port: 80, targetPort: 8080 }] } }
  const containers = [{ name: 'nginx', ports: [{ containerPort: 8080 }] }]
  const pod = { metadata, spec: { containers, nodeName: 'm1' }, status: { podIP: '10.2.0.7' } }
  const unit = { metadata: { name: 'web.service' }, spec: { ports: [{ port: 8080 }] }, status: { machineName: 'm3' } }
  const reported = (port: number) =>
    [
      ...serviceOn(port, service as unknown as Service),
      ...podOn(port, pod as unknown as Pod),
      ...unitOn(port, unit as unknown as Unit),
    ].map(({ kind, name, machine }) => [kind, name, machine])
  assert.equal(reported(8080), [
    ['Service', 'shop/web', undefined],
    ['Pod', 'shop/web', 'm1'],
    ['Unit', 'web.service', 'm3'],
  ])
  assert.equal(reported(80), [['Service', 'shop/web', undefined]])
  assert.equal(reported(22), [])
})

test('observed listeners are distinguished from ports that are only declared', () => {
  const unit = (port: number) => {
    const status = { machineName: 'm3', listens: [{ port, protocol: 'TCP', address: '::' }] }
    return { metadata: { name: 'web.service' }, spec: { ports: [{ port: 8080 }] }, status } as unknown as Unit
  }
  assert.is(unitOn(8080, unit(8080))[0]?.description, '[::]:8080 TCP')
  assert.match(unitOn(8080, unit(9090))[0]?.description ?? '', /no listener was observed/)
  const listens = [{ port: 22, protocol: 'TCP', address: '0.0.0.0', unit: 'ssh.service' }]
  const machine = { metadata: { name: 'm1' }, status: { listens } } as unknown as Machine
  assert.equal(
    machineOn(22, machine).map(({ name, description }) => [name, description]),
    [['m1', 'ssh.service at 0.0.0.0:22 TCP']],
  )
})

test.run()
