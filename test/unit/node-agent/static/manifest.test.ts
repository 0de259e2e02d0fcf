import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isMirror } from '../../../../crds/machine/mirror.ts'
import { readManifest } from '../../../../node-agent/static/manifest.ts'
import { planMirrors } from '../../../../node-agent/static/mirrors.ts'

const test = suite('static manifests')

const pod = (spec: string, metadata = 'name: web') =>
  `apiVersion: v1\nkind: Pod\nmetadata: {${metadata}}\nspec: {${spec}}\n`
const C = 'containers: [{name: c, image: i}]'
const unit = (spec: string, name = 'web.service') =>
  `apiVersion: flotilla.dev/v1\nkind: Unit\nmetadata: {name: ${name}}\nspec: {${spec}}\n`
const U = 'content: "[Service]\\nExecStart=/bin/true\\n"'

test('object names include the machine name, and a unit keeps its own unit name', () => {
  const { pods, units } = readManifest(`${pod(C)}---\n${unit(U)}---\n# nothing\n`, 'm1')
  assert.equal(
    [pods[0]?.metadata.name, pods[0]?.metadata.namespace, pods[0]?.spec.nodeName],
    ['web-m1', 'default', 'm1'],
  )
  assert.equal([units[0]?.metadata.name, units[0]?.spec.unitName], ['web.m1.service', 'web.service'])
  assert.is(readManifest(unit(`${U}, desiredState: inactive`), 'm1').units.length, 0)
})

test('a pod keeps its UID until its spec changes', () => {
  const uidOf = (text: string) => readManifest(text, 'm1').pods[0]?.metadata.uid
  assert.is(
    uidOf(pod(`restartPolicy: Always, ${C}`)),
    uidOf(pod(`${C}, restartPolicy: Always`, 'name: web, labels: {a: b}')),
  )
  assert.is.not(uidOf(pod(C)), uidOf(pod('containers: [{name: c, image: other}]')))
})

const REFUSED: readonly (readonly [what: string, text: string, why: RegExp])[] = [
  [
    'another kind',
    'apiVersion: v1\nkind: Secret\nmetadata: {name: s}\n',
    /^Secret s: a static manifest may contain only Pods/,
  ],
  ['a list of texts', '[a]', /^a document without kind/],
  ['a mistyped field', pod(`container: [], ${C}`), /^Pod web: spec: .*"container"/],
  ['a pod without containers', pod('containers: []'), /^Pod web: spec\.containers: is missing$/],
  ['a name that no Pod may have', pod(C, 'name: Web'), /^Pod Web: metadata\.name: /],
  ['a Pod that needs a Secret', pod(`${C}, imagePullSecrets: [{name: s}]`), /references Secret s, but a static Pod/],
  ['a Pod with an account', pod(`${C}, serviceAccountName: a`), /references ServiceAccount a/],
  ['a unit of the machine itself', unit(U, 'dbus.service'), /dbus\.service is an essential host unit/],
  ['replicas', unit(`${U}, replicas: 2`, 'web@.service'), /runs only on its own machine/],
  [
    'a unit that needs a Secret',
    unit(`${U}, credentials: [{name: c, secretKeyRef: {name: s, key: k}}]`),
    /references s/,
  ],
]
for (const [what, text, why] of REFUSED)
  test(`${what} is rejected with a message`, () => {
    assert.throws(
      () => readManifest(text, 'm1'),
      ({ message }: Error) => why.test(message) || assert.is(message, String(why)),
    )
  })

test('a missing mirror is created, and a modified one is recreated', () => {
  const own = readManifest(unit(U), 'm1').units
  const [create] = planMirrors(own, [])
  assert.is(create?.do, 'create')
  const { metadata, spec } = own[0] as (typeof own)[number]
  const hash = create?.do === 'create' ? create.hash : ''
  const annotations = { 'kubernetes.io/config.mirror': metadata.uid ?? '', 'kubernetes.io/config.hash': hash }
  const mirror = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { ...metadata, annotations }, spec }
  const changed = (change: object) => ({ ...mirror, metadata: { ...mirror.metadata, ...change } })
  const done = (bound: (typeof mirror)[], files = own) => planMirrors(files, bound).map((action) => action.do)
  assert.ok(isMirror(mirror))
  assert.equal(done([mirror]), [])
  assert.equal(done([changed({ labels: { a: 'b' } })]), [])
  assert.equal(done([changed({ generation: 2 })]), ['delete'])
  assert.equal(done([changed({ deletionTimestamp: '2026-01-01T00:00:00Z' })]), ['delete'])
  assert.equal(done([mirror], []), ['delete'])
  assert.equal(done([changed({ annotations: {} })]), [], "somebody's own object is left alone")
})

test.run()
