import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { PORT_CLAIMS } from '../../../../crds/keys/network.ts'
import type { Service } from '../../../../crds/kubernetes/index.ts'
import { PORT_IN_USE, PORTS_ERROR, PROXY_HOLDER } from '../../../../lib/domain/network/load-balancer.ts'
import { recordPortClaims } from '../../../../lib/domain/ports/claims.ts'
import { statesOf } from '../../../../node-agent/services/endpoints.ts'
import { createFrontendIndex } from '../../../../node-agent/services/frontend-index.ts'
import { SERVICE_NETWORK } from '../../../support/network/service-network.ts'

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

/** Returns the ports that a machine without the proxy forwards to a Service that version 0.4 stored. */
function listForwardedPorts({
  holder = PROXY_HOLDER,
  joinedAt = '2026-03-01T00:00:00Z',
  namespace = 'shop',
  isProxyExcluded = false,
}): number[] {
  const metadata = { name: 'web', namespace, creationTimestamp: '2026-02-01T00:00:00Z' }
  const spec = { type: 'LoadBalancer', ports: [80, 443, 8080].map((port) => ({ port, protocol: 'TCP' })) }
  const message = `port 80/TCP is in use by ${holder} on m2`
  const status = { conditions: [{ type: PORTS_ERROR, status: 'True', reason: PORT_IN_USE, message }] }
  const service = { apiVersion: 'v1', kind: 'Service', metadata, spec, status } as Service
  const reserved = { sockets: [], joinedAt, isProxyExcluded, allowed: [{ namespace: 'edge', ports: ['80/TCP'] }] }
  const facts = { machine: { ...MACHINE, reserved }, unitPorts: [], listensAt: () => undefined }
  const { frontends } = createFrontendIndex()(statesOf([service], []), facts)
  return [...frontends.values()].map(({ port }) => port)
}

test('a Service that waits for the proxy gets its ports on a new machine only if they are allowed', () => {
  assert.equal(listForwardedPorts({}), [8080])
  assert.equal(listForwardedPorts({ namespace: 'edge' }), [80, 8080])
})

test("an existing holder keeps the proxy's ports", () => {
  assert.equal(listForwardedPorts({ holder: 'a program' }), [80, 443, 8080])
  assert.equal(listForwardedPorts({ joinedAt: '2026-01-01T00:00:00Z' }), [80, 443, 8080])
})

test('a Service keeps the ports on a later machine that is excluded from the proxy', () => {
  assert.equal(listForwardedPorts({ isProxyExcluded: true }), [80, 443, 8080])
})

test.run()
