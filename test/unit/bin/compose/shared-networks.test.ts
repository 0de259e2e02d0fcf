/** Networks across projects, judged by the agent's own policy and DNS code. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import { buildDnsRecords, qualifiedName } from '../../../../node-agent/dns/records.ts'
import { listSharedNames } from '../../../../node-agent/dns/shared-names.ts'
import { isPeer, peerSelectorsOf } from '../../../../node-agent/network-policy/plan.ts'
import type { Json } from '../../../support/api/raw-api.ts'
import { type Mapped, map } from './mapped-project.ts'

const test = suite('shared Compose networks')

const EXTERNAL = { external: true, name: 'databases' }
const NAMED = { name: 'databases' }
const OF_OWNER = { external: true, name: 'my_shop_back' }
const LABELED = { [MANAGED_BY_LABEL]: MANAGED_BY }
const ALL = 'connects accepts resolves'

function project(name: string, service: string, back: object): Mapped {
  const services = { [service]: { networks: { back: { aliases: ['web', `${service}.example`] } } } }
  return map(services, { definitions: { name, networks: { back } } })
}

function listing(network: object, ...projects: string[]): object {
  return { ...network, 'x-flotilla': { projects } }
}

/** What the guest can do. Without `tenantLabels`, an administrator has applied it. */
function describeGuest(ownerNetwork: object, guestNetwork: object, tenantLabels?: object): string {
  const owner = project('my_shop', 'db', ownerNetwork)
  const guest = project('guest', 'app', guestNetwork)
  const labelsOf = ({ find, namespace }: Mapped, labels = find('Namespace', namespace).metadata.labels): Json => {
    return { ...labels, 'kubernetes.io/metadata.name': namespace }
  }
  const namespaces = { 'my-shop': labelsOf(owner), guest: labelsOf(guest, tenantLabels) }
  const db = { namespace: 'my-shop', ...owner.template('db').metadata }
  const app = { namespace: 'guest', ...guest.template('app').metadata }
  const policies = [owner, guest].map(({ find }) => find('NetworkPolicy', 'network.back'))
  const reaches = (from: Json, to: Json) =>
    peerSelectorsOf(policies, [to]).some((peer) => isPeer(from, peer, namespaces))

  const services = [
    { ...owner.find('Service', 'db'), spec: { clusterIP: '10.96.1.1' } },
    { ...guest.find('Service', 'app'), spec: { clusterIP: '10.96.1.2' } },
  ]
  const records = buildDnsRecords({ services, namespaces, slices: [], machines: new Map(), dnsAddress: '10.96.0.53' })
  const resolve = (name: string) => records.get(qualifiedName(name, 'guest'))?.map(({ data }) => data)
  assert.equal([resolve('web'), resolve('db.example')], [['10.96.1.2'], undefined])
  assert.is(records.has(qualifiedName('app', 'my-shop')), resolve('db') !== undefined)
  return [reaches(app, db) && 'connects', reaches(db, app) && 'accepts', resolve('db') && 'resolves']
    .filter(Boolean)
    .join(' ')
}

test("an administrator's projects share a network by its name", () => {
  assert.is(describeGuest(NAMED, EXTERNAL), ALL)
  assert.is(describeGuest(NAMED, NAMED), ALL)
  assert.is(describeGuest(EXTERNAL, EXTERNAL), ALL)
  assert.is(describeGuest({}, OF_OWNER), ALL)
  assert.is(describeGuest(EXTERNAL, listing(EXTERNAL, 'my_shop')), ALL)
  assert.is(describeGuest({}, {}), '')
})

test('a tenant cannot join a network by guessing its name', () => {
  assert.is(describeGuest(EXTERNAL, EXTERNAL, {}), 'accepts')
  assert.is(describeGuest(NAMED, EXTERNAL, LABELED), 'accepts')
  assert.is(describeGuest({}, listing(OF_OWNER, 'my_shop'), LABELED), 'accepts')
})

test('a list admits exactly its projects', () => {
  assert.is(describeGuest(listing({}, 'guest'), listing(OF_OWNER, 'my_shop'), {}), ALL)
  assert.is(describeGuest(listing(NAMED, 'other'), EXTERNAL), 'accepts')
  assert.is(describeGuest(listing({}), listing(OF_OWNER)), '')
})

test('a tenant cannot answer for the names of an external network by guessing its name', () => {
  assert.is(describeGuest(EXTERNAL, EXTERNAL, LABELED), 'connects accepts')
})

test('only one network answers for a name, and one with a list is preferred', () => {
  const resolveDb = (second: object) => {
    const networks = { first: { name: 'first' }, second }
    const client = map({ app: { networks: { first: {}, second: {} } } }, { definitions: { name: 'client', networks } })
    const members = [
      [client, 'app'],
      [project('two', 'db', { name: 'second' }), 'db'],
      [project('one', 'db', { name: 'first' }), 'db'],
    ] as const
    const services = members.map(([{ find }, name]) => find('Service', name))
    const labels = members.map(([{ find, namespace }]) => [namespace, find('Namespace', namespace).metadata.labels])
    return listSharedNames(services, Object.fromEntries(labels))
      .filter(({ namespace, names }) => namespace === 'client' && names.includes('db'))
      .map(({ service }) => service.metadata.namespace)
  }
  assert.equal(resolveDb({ name: 'second' }), ['one'])
  assert.equal(resolveDb(listing({ name: 'second' }, 'two')), ['two'])
})

test.run()
