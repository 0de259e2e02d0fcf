/** The mapping of names, networks, ports and host names. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Routing } from '../../../../bin/cli/ingress/objects.ts'
import { ACME_DIRECTORY, INGRESS_CONTROLLER } from '../../../../crds/keys/ingress.ts'
import { ALL_PORTS, SERVICE_ALIASES } from '../../../../crds/keys/network.ts'
import { selects } from '../../../../crds/kind/label-selector.ts'
import { CLASS_NAME } from '../../../../lib/domain/ingress/class.ts'
import type { Json } from '../../../support/api/raw-api.ts'
import { assertMessages, type Mapped, map } from './mapped-project.ts'

const test = suite('Compose networking')

/** Evaluates the policies of one direction. Without a peer, the other end is outside the project. */
function allows(mapped: Mapped, type: 'Ingress' | 'Egress', service: string, peer?: string, port = 1): boolean {
  const labelsOf = (name: string) => mapped.template(name).metadata.labels
  const specs = mapped.names('NetworkPolicy').map((name) => mapped.find('NetworkPolicy', name).spec)
  const selecting = specs.filter(
    (spec) => spec.policyTypes.includes(type) && selects(spec.podSelector, labelsOf(service)),
  )
  const matches = ({ from, to, ports }: Json): boolean =>
    ((from ?? to)?.some((entry: Json) => peer && selects(entry.podSelector, labelsOf(peer))) ?? true) &&
    (ports?.some((entry: Json) => entry.port === port) ?? true)
  return selecting.length === 0 || selecting.flatMap((spec) => spec[type.toLowerCase()] ?? []).some(matches)
}

function routingWith(ingresses: readonly Json[] = []): { routing: Routing } {
  const metadata = { name: CLASS_NAME, annotations: { [ACME_DIRECTORY]: 'https://ca.example/directory' } }
  const ingressClass: Json = { metadata, spec: { controller: INGRESS_CONTROLLER } }
  const created = ingresses.map((ingress) => {
    return { ...ingress, metadata: { ...ingress.metadata, creationTimestamp: '2026-01-01T00:00:00Z' } }
  })
  return { routing: { ingresses: created, classes: [ingressClass] } }
}

test('every name of a service is an alias of its Service, whose address forwards all ports', () => {
  const mapped = map({
    my_db: { container_name: 'Main_DB', hostname: 'db.example', networks: { default: { aliases: ['sql'] } } },
    web: { links: ['my_db:legacy'] },
  })
  const { metadata, spec } = mapped.find('Service', 'my-db')
  assert.is(metadata.annotations[SERVICE_ALIASES], 'db.example,legacy,main_db,my_db,sql')
  assert.equal(
    [spec.clusterIP, metadata.annotations[ALL_PORTS], spec.publishNotReadyAddresses],
    [undefined, 'true', true],
  )
  assert.is(mapped.template('my_db').metadata.labels['app.kubernetes.io/name'], 'my_db')
  assert.is(mapped.template('my_db').spec.hostnameOverride, 'db.example')
  assertMessages(map({ db: {}, web: { container_name: 'db' } }).refusals, /db is also the name of the service db/)
})

test('only the members of a network reach each other, and an internal network reaches nothing else', () => {
  const services = {
    db: { networks: { back: null } },
    web: { networks: { back: null, front: null } },
    proxy: { networks: { front: null } },
    alone: { network_mode: 'none' },
  }
  const mapped = map(services, { definitions: { networks: { back: { internal: true }, front: {} } } })
  const peers = ['web', 'proxy', undefined]
  const row = (type: 'Ingress' | 'Egress', service: string) => peers.map((peer) => allows(mapped, type, service, peer))
  assert.equal(row('Ingress', 'db'), [true, false, false])
  assert.equal(row('Egress', 'db'), [true, false, false])
  assert.equal(row('Egress', 'web'), [true, true, true])
  assert.equal([...row('Ingress', 'alone'), ...row('Egress', 'alone')].filter(Boolean), [])
})

test('a port is open only as widely as it is published', () => {
  const ports = [
    { target: 80, published: '8080', host_ip: '0.0.0.0' },
    { target: 80, published: '8080', host_ip: '::' },
    { target: 53, published: '5353', protocol: 'udp' },
    { target: 9000, published: '9001', host_ip: '127.0.0.1' },
    { target: 22, published: '2222', host_ip: '192.0.2.1' },
  ]
  const mapped = map({ web: { ports, expose: ['7000'] } })
  const { spec } = mapped.find('Service', 'web-published')
  assert.equal(
    spec.ports.map(({ port, targetPort, protocol }: Json) => `${port}:${targetPort}/${protocol}`),
    ['8080:80/TCP', '5353:53/UDP'],
  )
  assert.is(spec.allocateLoadBalancerNodePorts, false)
  assert.equal(mapped.find('Service', 'web-address-1').spec.externalIPs, ['192.0.2.1'])
  assert.equal(
    mapped.container('web').ports.filter(({ hostPort }: Json) => hostPort),
    [{ containerPort: 9000, protocol: 'TCP', hostPort: 9001, hostIP: '127.0.0.1' }],
  )
  assert.equal(
    [80, 9000, 7000].map((port) => allows(mapped, 'Ingress', 'web', undefined, port)),
    [true, false, false],
  )
})

test('a host name gets a certificate, passes the policies, and replaces the published port 80', () => {
  const web = { ports: [{ target: 8000, published: '80' }], 'x-flotilla': { host: 'Shop.example' } }
  const mapped = map({ web }, { fleet: routingWith() })
  assert.equal(mapped.find('Ingress', 'web-http').spec.tls, [{ hosts: ['shop.example'], secretName: 'web-http-tls' }])
  assert.is(mapped.find('Service', 'web-http').spec.ports[0].targetPort, 8000)
  assert.ok(allows(mapped, 'Ingress', 'web', undefined, 8000))
  assert.equal(mapped.names('Service'), ['web', 'web-http'])
  assertMessages(map({ web }).warnings, /served only over HTTP.*flotilla acme enable/, /80 and 443 are not published/)
  const proxy = { ports: [{ target: 443, published: '443' }] }
  assertMessages(map({ web, proxy }, { fleet: routingWith() }).refusals, /^service proxy: ports: .* need 80 and 443/)
})

test('routes of one host share a certificate, and map the same way once they exist', () => {
  const route = (path: string) => ({ 'x-flotilla': { host: 'shop.example', port: 80, path } })
  const services = { web: route('/'), api: route('/api') }
  const first = map(services, { fleet: routingWith() })
  const ingresses = first.objects.filter(({ kind }) => kind === 'Ingress')
  assert.is(first.find('Ingress', 'web-http').spec.tls[0].secretName, 'api-http-tls')
  assert.equal(map(services, { fleet: routingWith(ingresses) }).objects, first.objects)
  assert.equal(map({ renamed: route('/') }, { fleet: routingWith(ingresses) }).refusals, [])
  assertMessages(map({ a: route('/'), b: route('/') }, { fleet: routingWith() }).refusals, /^service b: x-flotilla: /)

  const foreign = ingresses.map((ingress) => ({ ...ingress, metadata: { ...ingress.metadata, namespace: 'other' } }))
  assertMessages(map({ web: route('/') }, { fleet: routingWith(foreign) }).refusals, /cannot expose shop.example/)
})

test('a pod without a grace period still leaves its Service before it is removed', () => {
  assert.is(map({ web: { stop_grace_period: '0s' } }).template('web').spec.terminationGracePeriodSeconds, 1)
})

test.run()
