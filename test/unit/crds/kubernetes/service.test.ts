import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Service } from '../../../../crds/index.ts'
import { cell, take } from './shared/support.ts'

const services = suite('Service')
const FILLED = { protocol: 'TCP', port: 80, targetPort: 80 }
const port = (fields: object = {}) => ({ port: 80, ...fields })

services('ports, types and policies get defaults', () => {
  const { object, refused } = take(Service, { spec: { ports: [port()] } })
  assert.equal(refused, [])
  assert.equal(object.spec, {
    type: 'ClusterIP',
    ports: [{ protocol: 'TCP', port: 80, targetPort: 80 }],
    sessionAffinity: 'None',
    internalTrafficPolicy: 'Cluster',
  })
  assert.equal(object.status, { loadBalancer: {} })
})

const DEFAULTS: readonly [what: string, spec: object, filled: object][] = [
  ['a target port 0 is the port', { ports: [port({ targetPort: 0 })] }, { ports: [FILLED] }],
  ['an empty target port is the port', { ports: [port({ targetPort: '' })] }, { ports: [FILLED] }],
  ['clusterIP defaults from clusterIPs', { clusterIPs: ['10.96.0.7'], ports: [port()] }, { clusterIP: '10.96.0.7' }],
  [
    'external addresses get an external traffic policy',
    { externalIPs: ['192.0.2.1'], ports: [port()] },
    { externalTrafficPolicy: 'Cluster' },
  ],
  [
    'session affinity defaults to three hours',
    { sessionAffinity: 'ClientIP', sessionAffinityConfig: {}, ports: [port()] },
    { sessionAffinityConfig: { clientIP: { timeoutSeconds: 10_800 } } },
  ],
  [
    'the affinity configuration is dropped without affinity',
    { sessionAffinityConfig: { clientIP: { timeoutSeconds: 5 } }, ports: [port()] },
    { sessionAffinity: 'None', sessionAffinityConfig: undefined },
  ],
]

for (const [what, spec, filled] of DEFAULTS)
  services(what, () => {
    const { object, refused } = take(Service, { spec })
    assert.equal(refused, [])
    const found = object.spec as Record<string, unknown>
    for (const [field, value] of Object.entries(filled)) assert.equal(found[field], value, field)
  })

services('changing only the type drops fields that the new type does not support', () => {
  const { object } = take(Service, { spec: { type: 'LoadBalancer', clusterIP: '10.0.0.1', ports: [port()] } })
  const spec = { ...(object.spec as object), type: 'ExternalName', externalName: 'a.b' }
  const changed = take(Service, { spec }, object)
  assert.equal(changed.refused, [])
  const { clusterIP, clusterIPs, externalTrafficPolicy } = changed.object.spec as Record<string, unknown>
  assert.equal([clusterIP, clusterIPs, externalTrafficPolicy], [undefined, undefined, undefined])
})

const REFUSED: readonly [string, object, readonly string[]][] = [
  ['no ports', {}, ['spec.ports FieldValueRequired']],
  ['an unknown type', { type: 'Magic', ports: [port()] }, ['spec.type FieldValueNotSupported']],
  ['port 0', { ports: [port({ port: 0, targetPort: 1 })] }, ['spec.ports[0].port FieldValueInvalid']],
  [
    'several ports, one without a name',
    { ports: [port({ name: 'a' }), port({ port: 81 })] },
    ['spec.ports[1].name FieldValueRequired'],
  ],
  [
    'two ports of one name',
    { ports: [port({ name: 'a' }), port({ name: 'a', port: 81 })] },
    ['spec.ports[1].name FieldValueDuplicate'],
  ],
  ['the same port twice', { ports: [port({ name: 'a' }), port({ name: 'b' })] }, ['spec.ports[1] FieldValueDuplicate']],
  ['an unknown protocol', { ports: [port({ protocol: 'tcp' })] }, ['spec.ports[0].protocol FieldValueNotSupported']],
  [
    'a target port name with a space',
    { ports: [port({ targetPort: 'a b' })] },
    ['spec.ports[0].targetPort FieldValueInvalid'],
  ],
  ['an invalid address', { clusterIP: 'here', ports: [port()] }, ['spec.clusterIPs[0] FieldValueInvalid']],
  [
    'another address beside the first',
    { clusterIP: '10.96.0.7', clusterIPs: ['10.96.0.7', '10.96.0.8'], ports: [port()] },
    ['spec.clusterIPs[1] FieldValueInvalid'],
  ],
  [
    'two addresses that should be one',
    { clusterIP: '10.96.0.7', clusterIPs: ['10.96.0.8'], ports: [port()] },
    ['spec.clusterIPs[0] FieldValueInvalid'],
  ],
  [
    'a node port without its type',
    { ports: [port({ nodePort: 30_001 })] },
    ['spec.ports[0].nodePort FieldValueForbidden'],
  ],
  ['an external name that is missing', { type: 'ExternalName' }, ['spec.externalName FieldValueRequired']],
  [
    'an address for an external name',
    { type: 'ExternalName', externalName: 'a.b', clusterIP: '10.0.0.1' },
    ['spec.clusterIPs FieldValueForbidden'],
  ],
]

for (const [what, spec, causes] of REFUSED)
  services(`${what} is refused with its field`, () => assert.equal(take(Service, { spec }).refused, causes))

services('a headless service needs no port', () => {
  const { object, refused } = take(Service, { spec: { clusterIP: 'None' } })
  assert.equal(refused, [])
  assert.equal((object.spec as { clusterIPs?: string[] }).clusterIPs, ['None'])
})

services('the cluster IP is immutable and is kept when an update omits it', () => {
  const { object } = take(Service, { spec: { clusterIP: '10.0.0.1', ports: [port()] } })
  const kept = take(Service, { spec: { ports: [port({ port: 81 })] } }, object)
  assert.equal(kept.refused, [])
  assert.is((kept.object.spec as { clusterIP?: string }).clusterIP, '10.0.0.1')
  assert.equal(take(Service, { spec: { clusterIP: '10.0.0.2', ports: [port()] } }, object).refused, [
    'spec.clusterIPs[0] FieldValueInvalid',
  ])
})

services('names are DNS labels that begin with a letter', () => {
  assert.ok(Service.checkName?.('1web'))
  assert.ok(Service.checkName?.('a.b'))
  assert.is(Service.checkName?.('web-1'), undefined)
})

services('the table shows <none> for missing values', () => {
  const spec = { type: 'ClusterIP' }
  assert.is(cell(Service, 'Cluster-IP', { spec }), '<none>')
  assert.is(cell(Service, 'External-IP', { spec }), '<none>')
  assert.is(cell(Service, 'Port(s)', { spec }), '<none>')
  assert.is(cell(Service, 'Selector', { spec }), '<none>')
})

services('the table shows ports, selectors and external addresses', () => {
  const ports = [
    { port: 80, nodePort: 30080, protocol: 'TCP' },
    { port: 53, protocol: 'UDP' },
  ]
  assert.is(cell(Service, 'Port(s)', { spec: { ports } }), '80:30080/TCP,53/UDP')
  assert.is(cell(Service, 'Selector', { spec: { selector: { b: '2', a: '1' } } }), 'a=1,b=2')
  assert.is(cell(Service, 'External-IP', { spec: { type: 'LoadBalancer' } }), '<pending>')
  const status = { loadBalancer: { ingress: [{ ip: '192.0.2.1' }] } }
  assert.is(cell(Service, 'External-IP', { spec: { type: 'LoadBalancer' }, status }), '192.0.2.1')
  assert.is(cell(Service, 'External-IP', { spec: { type: 'ExternalName', externalName: 'a.b' } }), 'a.b')
})

services.run()
