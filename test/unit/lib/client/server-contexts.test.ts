import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import type { FleetServers } from '../../../../lib/client/client-config.ts'
import { readSavedServers, withServerContexts } from '../../../../lib/client/server-contexts.ts'

const test = suite('server contexts')

const MERGED = `# my clusters
current-context: prod
clusters:
- name: other # not ours
  cluster:
    server: https://other:443
- name: prod
  cluster:
    server: https://a:6443
    certificate-authority: ca.crt
contexts:
- name: prod
  context:
    cluster: prod
    user: admin
    namespace: shop
`

const url = (host: string): string => `https://${host}:6443`
const fleet = (...names: string[]): FleetServers => ({
  fleetID: 'original',
  isComplete: true,
  servers: names.map((name) => ({ name, url: url(name) })),
})
const learn = (text = MERGED): string => withServerContexts(text, { fleet: fleet('a', 'b'), workingUrl: url('a') })

/** The host that kubectl uses for each context. */
function listHosts(text: string): Record<string, string> {
  const { clusters, contexts } = parse(text)
  const hosts: Record<string, string> = {}
  for (const { name, context } of contexts) {
    const { cluster } = clusters.find((each: { name: string }) => each.name === context.cluster)
    hosts[name] = new URL(cluster.server).hostname
  }
  return hosts
}

test('each server gets a context, every existing line stays, and a second update changes nothing', () => {
  const text = learn()
  assert.equal(listHosts(text), { prod: 'a', 'prod-a': 'a', 'prod-b': 'b' })
  assert.equal(parse(text).contexts[2].context, { cluster: 'prod-b', user: 'admin', namespace: 'shop' })
  assert.is(parse(text).clusters[3].cluster['certificate-authority'], 'ca.crt')
  for (const line of MERGED.split('\n')) assert.ok(text.split('\n').includes(line), line)
  assert.is(learn(text), text)
})

test('a server that is down keeps its context, and a removed one loses it', () => {
  const down = withServerContexts(learn(), { fleet: { ...fleet('b'), isComplete: false }, workingUrl: url('b') })
  assert.equal(listHosts(down), { prod: 'b', 'prod-a': 'a', 'prod-b': 'b' })
  const replaced = withServerContexts(down, { fleet: fleet('b', 'c'), workingUrl: url('b') })
  assert.equal(listHosts(replaced), { prod: 'b', 'prod-b': 'b', 'prod-c': 'c' })
})

test('the selected context of a removed server keeps working', () => {
  const selected = learn().replace('current-context: prod', 'current-context: prod-a')
  const text = withServerContexts(selected, { fleet: fleet('b'), workingUrl: url('b') })
  assert.equal(listHosts(text), { prod: 'b', 'prod-a': 'b', 'prod-b': 'b' })
})

test("a load balancer's address stays, but another name of a server does not", () => {
  const original = MERGED.replace(url('a'), url('public'))
  const loss = { fleet: fleet('b'), workingUrl: url('b') }
  assert.is(listHosts(withServerContexts(learn(original), loss)).prod, 'public')
  const aliases = new Map([[url('a'), url('public')]])
  const direct = withServerContexts(original, { fleet: fleet('a', 'b'), aliases })
  assert.is(listHosts(withServerContexts(direct, loss)).prod, 'b')
})

test("a file that was pointed at a restored copy neither uses nor keeps the original's servers", () => {
  assert.equal(readSavedServers(learn(), 'prod'), { fleetID: 'original', urls: [url('a'), url('b')] })
  const edited = learn().replaceAll(url('a'), url('spare'))
  assert.is(readSavedServers(edited, 'prod'), undefined)
  const text = withServerContexts(edited, { fleet: { ...fleet('spare'), fleetID: 'copy' }, workingUrl: url('spare') })
  assert.equal(listHosts(text), { prod: 'spare', 'prod-spare': 'spare' })
})

test('names of other files are avoided, JSON stays JSON, and a file with aliases is left alone', () => {
  const text = withServerContexts(MERGED, { fleet: fleet('a'), externalNames: new Set(['prod-a']) })
  assert.equal(listHosts(text), { prod: 'a', 'prod-a-2': 'a' })
  assert.is(JSON.parse(learn(JSON.stringify(parse(MERGED)))).contexts.length, 3)
  const aliased = `${MERGED}one: &shared 1\ntwo: *shared\n`
  assert.is(learn(aliased), aliased)
})

test.run()
