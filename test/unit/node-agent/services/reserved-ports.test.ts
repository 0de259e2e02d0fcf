import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Service } from '../../../../crds/kubernetes/index.ts'
import { PORT_CLAIMS, recordPortClaims } from '../../../../crds/kubernetes/port-claims.ts'
import { statesOf } from '../../../../node-agent/services/endpoints.ts'
import { createFrontendIndex } from '../../../../node-agent/services/frontend-index.ts'
import { SERVICE_NETWORK } from '../../../support/service-network.ts'

const test = suite('the port of a stopped host service')

const MACHINE = {
  machineName: 'm1',
  services: SERVICE_NETWORK,
  gateway: '10.244.1.1',
  addresses: ['192.0.2.1'],
  range: { first: 0, length: 24 },
  fleet: { ranges: [], addresses: new Set<string>() },
}

function isForwarded({ isPrivileged = false, allowedNamespace = 'other', address = '::' }): boolean {
  const spec = { type: 'LoadBalancer', ports: [{ port: 80, protocol: 'TCP' }] } as Service['spec']
  const service: Service = { apiVersion: 'v1', kind: 'Service', metadata: { name: 'web', namespace: 'shop' }, spec }
  service.metadata.annotations = { [PORT_CLAIMS]: recordPortClaims(service, undefined, new Date(), isPrivileged) ?? '' }
  const sockets = [{ port: 80, protocol: 'TCP' as const, address }]
  const machine = { ...MACHINE, reserved: { sockets, allowed: [{ namespace: allowedNamespace, ports: ['80/TCP'] }] } }
  const facts = { machine, unitPorts: [], listensAt: () => undefined }
  return createFrontendIndex()(statesOf([service], []), facts).frontends.size > 0
}

test('a Service gets it only through an administrator', () => {
  assert.not(isForwarded({}))
  assert.ok(isForwarded({ isPrivileged: true }))
  assert.ok(isForwarded({ allowedNamespace: 'shop' }))
})

test('a loopback socket reserves no external port', () => {
  assert.ok(isForwarded({ address: '127.0.0.1' }))
})

test.run()
