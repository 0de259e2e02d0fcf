/** Cluster IPs and node ports are unique, across servers and with data from earlier releases. */

import { once } from 'node:events'
import { connect as connectTls } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Pod, Service } from '../../../crds/kubernetes/index.ts'
import { publishedServiceRange } from '../../../crds/subnet/service-range.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { tolerateSlowHost } from '../../support/processes/slow-host.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

// Two servers and their clients share one process, in which 60 requests open their connections at once.
tolerateSlowHost()

const IN = { namespace: 'default' }

const ports = [{ port: 80 }]
const create = (client: ApiClient, name: string, spec: object = { ports }) =>
  client.create(Service, { metadata: { name }, spec: spec as Service['spec'] }, IN)
const why = (error: unknown) => (error instanceof Error ? error.message : String(error))

const one = suite('addresses of Services')

one('a Service from an earlier release gets an address at the next start, or keeps the one it requested', async () => {
  const dataDir = tempDir()
  const wanted = '10.96.4.4'
  {
    await using running = await startTestServer({ dataDir, store: 'embedded' })
    const { store, feed } = running.registry
    const put = async (name: string, spec: object) => {
      const metadata = { name, namespace: 'default', uid: name, creationTimestamp: '2020-01-01T00:00:00Z' }
      const object = { apiVersion: 'v1', kind: 'Service', metadata, spec: { type: 'ClusterIP', ports, ...spec } }
      const value = feed.cache(Service).encoding.encode(object)
      await store.txn({ compare: [], operations: [{ do: 'put', key: `/r/core/services/default/${name}`, value }] })
    }
    await put('bare', {})
    await put('first', { clusterIP: wanted, clusterIPs: [wanted] })
    await put('second', { clusterIP: wanted, clusterIPs: [wanted] })
    await put('elsewhere', { clusterIP: '192.0.2.1', clusterIPs: ['192.0.2.1'] })
    // As earlier releases stored it.
    await put('kubernetes', { clusterIP: 'None', clusterIPs: ['None'] })
    const nodePortService = (nodePort: number) => ({
      type: 'NodePort',
      ports: [{ port: 80, protocol: 'TCP', nodePort }],
    })
    await put('door', { ...nodePortService(30_100), clusterIP: '10.96.6.6' })
    await put('no-door', { ...nodePortService(80), clusterIP: '10.96.6.7' })
    await put('headless', { clusterIP: 'None', clusterIPs: ['None'] })
  }
  await using running = await startTestServer({ dataDir, store: 'embedded' })
  const { items } = await running.admin.list(Service, IN)
  const addresses = new Map(items.map(({ metadata, spec }) => [metadata.name, spec.clusterIP ?? '']))
  assert.is(addresses.get('headless'), 'None')
  assert.is(addresses.get('kubernetes'), '10.96.0.1')
  assert.is([...addresses.values()].filter((address) => address === wanted).length, 1)
  for (const name of ['bare', 'first', 'second', 'elsewhere'])
    assert.match(addresses.get(name) ?? '', /^10\.96\./, name)
  assert.equal([addresses.get('door'), addresses.get('no-door')], ['10.96.6.6', '10.96.6.7'])
  const nodePorts = items.flatMap(({ spec }) => (spec.type === 'NodePort' ? (spec.ports?.[0]?.nodePort ?? 0) : []))
  assert.ok(nodePorts.includes(30_100) && nodePorts.every((port) => port >= 30_000), nodePorts.join())
  const third = create(running.admin, 'third', { ports, clusterIP: wanted })
  assert.match(await third.then(() => 'created', why), 'already allocated')
})

one('a host port of a pod or unit is not allocated as a node port', async () => {
  await using running = await startTestServer()
  const { admin } = running
  const container = { name: 'a', image: 'a:1', ports: [{ containerPort: 80, hostPort: 30_080 }] }
  await admin.create(Pod, { metadata: { name: 'a' }, spec: { containers: [container] } }, IN)
  const content = '[Service]\nExecStart=/bin/true'
  await admin.create(Unit, { metadata: { name: 'a.service' }, spec: { content, ports: [{ port: 30_081 }] } })
  const nodePortService = (nodePort: number) =>
    create(admin, `s${nodePort}`, { type: 'NodePort', ports: [{ port: 80, nodePort }] })
  const responses = await Promise.all(
    [30_080, 30_081, 30_082].map((port) => nodePortService(port).then(() => 'created', why)),
  )
  assert.equal(
    responses.map((response) => /already allocated|created/.exec(response)?.[0]),
    [...['already allocated', 'already allocated'], 'created'],
  )
})

one('the range is chosen once, and determines addresses and the serving certificate', async () => {
  const options = { dataDir: tempDir(), store: 'embedded' } as const
  await (await startTestServer({ ...options, serviceCidr: '172.30.8.0/24' }))[Symbol.asyncDispose]()
  const changed = startTestServer({ ...options, serviceCidr: '10.96.0.0/16' })
  assert.match(await changed.then(() => 'started', why), 'is 172.30.8.0/24 and cannot be changed')
  await using running = await startTestServer(options)
  const { admin, port, pki } = running
  assert.is(publishedServiceRange(await admin.get(Service, 'kubernetes', IN))?.cidr, '172.30.8.0/24')
  assert.match((await create(admin, 'web')).spec.clusterIP ?? '', /^172\.30\.8\./)
  const outside = create(admin, 'old', { ports, clusterIP: '10.96.1.1' })
  assert.match(await outside.then(() => 'created', why), 'The range of valid IPs is 172.30.8.0/24')
  const socket = connectTls({ host: '127.0.0.1', port, ca: pki.caCertificate })
  await once(socket, 'secureConnect')
  const names = socket.getPeerCertificate().subjectaltname ?? ''
  socket.destroy()
  assert.ok(names.includes('172.30.8.1') && !names.includes('10.96.0.1'), names)
})

one.run()

const two = suiteOf('addresses of Services, by two servers over one etcd', { needs: ['etcd'] })
let etcd: EtcdMember
let servers: readonly TestServer[] = []

two.before(async () => {
  etcd = await startEtcd()
  const options = { store: 'etcd', etcd: { endpoints: [etcd.url] } } as const
  servers = await Promise.all([tempDir(), tempDir()].map((dataDir) => startTestServer({ dataDir, ...options })))
})
two.after(async () => {
  for (const server of servers) await server[Symbol.asyncDispose]()
  await etcd?.[Symbol.asyncDispose]()
})

two('of concurrent requests for one address or port, one succeeds and the others get an error', async () => {
  const spec = { type: 'NodePort', clusterIP: '10.96.5.5', ports: [{ port: 80, nodePort: 30_500 }] }
  const wishes = Array.from({ length: 8 }, (_, at) => at)
  const responses = await Promise.all(
    wishes.map((at) => create((servers[at % 2] as TestServer).admin, `same-${at}`, spec).then(() => 'created', why)),
  )
  assert.is(responses.filter((response) => response === 'created').length, 1, responses.join('\n'))
  for (const response of responses) assert.match(response, /^created$|provided IP is already allocated/)
})

two('concurrent allocations are distinct, and deletion frees them', async () => {
  const spec = { type: 'NodePort', ports }
  const created = await Promise.all(
    Array.from({ length: 60 }, (_, at) => create((servers[at % 2] as TestServer).admin, `many-${at}`, spec)),
  )
  assert.is(new Set(created.map(({ spec }) => spec.clusterIP)).size, created.length)
  assert.is(new Set(created.map(({ spec }) => spec.ports?.[0]?.nodePort)).size, created.length)
  const [first] = created
  const [here, there] = servers as [TestServer, TestServer]
  await here.admin.delete(Service, 'many-0', IN)
  const again = { type: 'NodePort', clusterIP: first?.spec.clusterIP, ports: first?.spec.ports }
  assert.is((await create(there.admin, 'again', again)).spec.clusterIP, first?.spec.clusterIP)
})

two('a later server uses the range of the first', async () => {
  await using own = await startEtcd()
  const options = { store: 'etcd', etcd: { endpoints: [own.url] } } as const
  await using _first = await startTestServer({ dataDir: tempDir(), ...options, serviceCidr: '172.30.0.0/16' })
  await using second = await startTestServer({ dataDir: tempDir(), ...options })
  assert.match((await create(second.admin, 'web')).spec.clusterIP ?? '', /^172\.30\./)
})

two.run()
