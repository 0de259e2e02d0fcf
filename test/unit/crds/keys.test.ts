/** The declared keys. The simulation compares them with everything that its server stores; these are other writers. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { beginLock, type RebootLockRules, revokeLock } from '../../../controllers/update/reboot-lock.ts'
import type { Machine } from '../../../crds/index.ts'
import { KEYS } from '../../../crds/keys/index.ts'
import { HostClaimsJson } from '../../../crds/keys/json/guards.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { toDigestAnnotations, toDigestLabels } from '../../../lib/domain/images/source-digests.ts'
import { rebootLabels } from '../../../node-agent/cloud-config/daemon-settings.ts'
import { containerOptions, sandboxOptions } from '../../../node-agent/pods/container-options.ts'
import { JSON_KEYS, type KeyedObject, listKeyViolations } from '../../support/objects/declared-keys.ts'
import { map } from '../bin/compose/mapped-project.ts'

const test = suite('declared keys')

function assertDeclared(...objects: readonly KeyedObject[]): void {
  assert.match(JSON.stringify(objects), 'flotilla.dev/')
  assert.equal(objects.flatMap(listKeyViolations), [])
}

test('a key has one declaration for each kind', () => {
  const uses = KEYS.flatMap(({ key, type, on }) => on.map((kind) => `${type} ${key} of a ${kind}`))
  const repeated = uses.filter((use, index) => uses.indexOf(use) !== index)
  assert.equal(repeated, [])
})

test('exactly the keys that hold JSON have a reader', () => {
  const declared = KEYS.filter(({ value }) => value === 'json').map(({ key }) => key)
  assert.equal(JSON_KEYS.map(({ key }) => key).toSorted(), declared.toSorted())
})

test('a reader returns undefined for a missing or invalid value', () => {
  for (const { key, read } of JSON_KEYS) {
    assert.is(read(undefined), undefined, key)
    assert.is(read({ metadata: {} }), undefined, key)
    for (const text of ['', '{', 'null', '7', '"text"', '[7]'])
      assert.is(read({ metadata: { annotations: { [key]: text } } }), undefined, `${key}: ${text}`)
  }
  assert.is(HostClaimsJson.parse('{"now":"a.example"}'), undefined)
  assert.equal(HostClaimsJson.parse('{"now":["a.example"]}'), { now: ['a.example'] })
})

test('the comparison finds an unknown key, another kind and another format', () => {
  const annotations = { 'flotilla.dev/new': '', 'flotilla.dev/init': 'true', 'flotilla.dev/keep-until': 'tomorrow' }
  assert.is(listKeyViolations({ kind: 'PersistentVolume', metadata: { annotations } }).length, 3)
})

test('the objects of a Compose project have only declared keys', () => {
  const volumes = ['a', 'b'].map((name) => ({ type: 'volume', source: name, target: `/${name}` }))
  const networks = { default: null, back: { aliases: ['www'] } }
  const web = { init: true, tmpfs: ['/run'], user: 'www', restart: 'on-failure:3', volumes, networks }
  const definitions = { volumes: { a: {}, b: {} }, networks: { default: {}, back: { name: 'databases' } } }
  assertDeclared(...map({ web }, { definitions }).objects)
})

test('containers and sandboxes have only declared labels', () => {
  const container = { name: 'app', image: 'app:1' }
  const annotations = { 'flotilla.dev/image-health-check': '{}' }
  const metadata = { name: 'web', namespace: 'shop', uid: '0b0f6a52-7c1e-4d0a-9f43-2a5d8c6e1b77', annotations }
  const pod = { metadata, spec: { containers: [container] } } as unknown as Pod
  const host = { memory: { capacityBytes: 2 ** 30, minOomScoreAdj: -1_000 }, runtime: undefined, hasIpv6: true }
  const contents = { environment: [], mounts: [] }
  const image = { pinnedId: 'sha256:1', imageUser: '', healthCheck: { command: ['true'] } }
  const created = [
    sandboxOptions(pod, 0, '10.1.0.2/24', host),
    containerOptions({ pod, container, attempt: 0, sandboxId: 's', contents, ...image }, host),
  ]
  assertDeclared(...created.map(({ Labels = {} }) => ({ kind: 'Docker container', metadata: { labels: Labels } })))
})

test('reboot settings and locks have only declared keys', () => {
  const machine = { metadata: { name: 'm1' }, spec: {} } as Machine
  const rules = { now: new Date(0), drains: true, drainTimeoutMs: 1, listPods: () => [] } as unknown as RebootLockRules
  const patches = [
    beginLock(machine, rules),
    revokeLock(machine, rules, { is: 'withdrawn', why: 'a budget blocks the drain', isRetryFutile: true }),
  ]
  const annotations = Object.assign({}, ...patches.map((patch) => patch?.annotations))
  const labels = rebootLabels({ strategy: 'etcd-lock', window: { start: 'Thu 04:00', length: '1h' } })
  assertDeclared({ kind: 'Machine', metadata: { annotations, labels } })
})

test('the digests of a loaded image have only declared keys', () => {
  const sources = [{ digests: ['sha256:2'], manifests: ['{}'] }]
  const metadata = { annotations: toDigestAnnotations('sha256:1', sources), labels: toDigestLabels('web:1', sources) }
  assertDeclared({ kind: 'LoadedImage', metadata })
})

test.run()
