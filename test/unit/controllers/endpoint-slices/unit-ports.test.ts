/** Which ports of a unit's machine the EndpointSlices of a Service list. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { backendOfUnit } from '../../../../controllers/endpoint-slices/backends.ts'
import type { Service } from '../../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'

const test = suite('the ports of a unit behind a Service')

const unit = {
  metadata: { name: 'a.service' },
  spec: { ports: [{ name: 'http', port: 7000, protocol: 'TCP' }] },
  status: { machineName: 'm1', currentState: 'launched' },
} as Unit

test('only declared ports are listed, by name or by number', () => {
  const listed = (targetPort: string | number, protocol = 'TCP') => {
    const service = { spec: { ports: [{ port: 80, protocol, targetPort }] } } as Service
    return backendOfUnit(service, unit, '10.1.1.1')?.ports.map(({ port }) => port)
  }
  assert.equal([listed('http'), listed(7000)], [[7000], [7000]])
  assert.equal([listed(4001), listed(7000, 'UDP'), listed('http', 'UDP')], [[], [], []])
})

test.run()
