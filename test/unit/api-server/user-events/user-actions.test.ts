/** The Events that record user actions, derived from the object before and after a write. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { changedLines, describeChange, pluralKind } from '../../../../api-server/user-events/event-messages.ts'
import { classifyChange } from '../../../../api-server/user-events/user-actions.ts'
import { Deployment, Machine, Secret, Unit, UpdatePolicy } from '../../../../crds/index.ts'
import { DIFF_ANNOTATION } from '../../../../crds/keys/server.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { diffFields } from '../../../../lib/domain/history/field-differences.ts'

const test = suite('user actions')

type Fields = Readonly<Record<string, unknown>>
const object = (kind: Kind, fields: Fields | undefined): ApiObject | undefined =>
  fields && { apiVersion: kind.apiVersion, kind: kind.kind, metadata: { name: 'x' }, ...fields }

/** `reason: message`, and the diff below it. */
async function reported(kind: unknown, before: Fields | undefined, after: Fields | undefined): Promise<string> {
  const change = { kind: kind as Kind, before: object(kind as Kind, before), after: object(kind as Kind, after) }
  const differences = diffFields(change)
  const deed = classifyChange(change, differences)
  if (deed === undefined) return ''
  const { reason, message, annotations } = await describeChange(
    { user: 'alice', groups: [] },
    deed,
    change,
    differences,
  )
  return [`${reason}: ${message}`, annotations?.[DIFF_ANNOTATION]].filter(Boolean).join('\n')
}

const spec = (fields: Fields) => ({ spec: fields })
const noted = (annotations: Fields) => ({ metadata: { name: 'x', annotations } })
const taints = [{ key: 'flotilla.dev/drain', effect: 'NoSchedule' }]
const image = (name: string, replicas = 1) => spec({ replicas, template: { spec: { containers: [{ image: name }] } } })

const ROWS: readonly [kind: unknown, before: Fields | undefined, after: Fields | undefined, reported: string][] = [
  [Unit, undefined, {}, 'Created: alice created it'],
  [Unit, {}, undefined, 'Deleted: alice deleted it'],
  [Unit, { metadata: { name: 'x', deletionTimestamp: 'now' } }, undefined, ''],
  [Unit, { status: { a: 1 }, ...noted({}) }, { status: { a: 2 } }, ''],
  [
    Unit,
    spec({ desiredState: 'launched' }),
    spec({ desiredState: 'inactive' }),
    'Stopped: alice stopped it: spec.desiredState launched → inactive',
  ],
  [
    Unit,
    spec({ desiredState: 'inactive', replicas: 1 }),
    spec({ desiredState: 'launched', replicas: 2 }),
    'Started: alice started it: spec.desiredState inactive → launched, spec.replicas 1 → 2',
  ],
  [Unit, spec({}), spec({ replicas: 3 }), 'Scaled: alice scaled it: spec.replicas unset → 3'],
  [
    Unit,
    spec({ content: '[Service]\nExecStart=/a\nUser=u\n' }),
    spec({ content: '[Service]\nExecStart=/b\nUser=u\n' }),
    'Edited: alice edited it: spec.content\n-ExecStart=/a\n+ExecStart=/b',
  ],
  [
    Unit,
    {},
    noted({ 'flotilla.dev/evict-from': 'm1' }),
    'Drained: alice drained it: metadata.annotations.flotilla.dev/evict-from unset → m1',
  ],
  [Machine, {}, spec({ unschedulable: true }), 'Cordoned: alice cordoned it: spec.unschedulable unset → true'],
  [
    Machine,
    spec({ unschedulable: true }),
    spec({}),
    'Uncordoned: alice uncordoned it: spec.unschedulable true → unset',
  ],
  [
    Machine,
    {},
    spec({ unschedulable: true, taints }),
    'Drained: alice drained it: spec.unschedulable unset → true, spec.taints\n+- key: flotilla.dev/drain\n+  effect: NoSchedule',
  ],
  [UpdatePolicy, spec({}), spec({ paused: true }), 'Paused: alice paused it: spec.paused unset → true'],
  [
    UpdatePolicy,
    spec({ paused: true }),
    spec({ paused: false }),
    'Resumed: alice resumed it: spec.paused true → false',
  ],
  [
    Deployment,
    image('nginx:1'),
    image('nginx:2', 2),
    [
      'Edited: alice edited it: spec.replicas 1 → 2, spec.template.spec.containers[0].image nginx:1 → nginx:2',
      '-    - image: nginx:1',
      '+    - image: nginx:2',
    ].join('\n'),
  ],
  [
    Deployment,
    spec({ template: {} }),
    spec({ template: { metadata: { annotations: { 'kubectl.kubernetes.io/restartedAt': 'now' } } } }),
    'Restarted: alice restarted it',
  ],
  [
    Secret,
    { data: { password: 'b2xk', user: 'YQ==' }, ...noted({}) },
    { data: { password: 'bmV3', user: 'YQ==' }, ...noted({ is: 'bmV3' }) },
    'Edited: alice edited it: metadata.annotations.is, data.password',
  ],
]
for (const [kind, before, after, expected] of ROWS)
  test(`${(kind as Kind).kind}: ${expected.split('\n')[0] || 'no action is recorded'}`, async () => {
    const [first = '', ...diff] = (await reported(kind, before, after)).split('\n')
    assert.equal([first, ...diff], expected.split('\n'))
  })

test('a diff lists the changed lines in order, for texts of any length', async () => {
  assert.equal(changedLines('a\nb\nc\nd', 'a\nc\nx\nd\n'), ['-b', '+x'])
  assert.equal(changedLines('', 'a\n'), ['+a'])
  const many = (word: string) => Array.from({ length: 3_000 }, (_, at) => `${word}${at}`).join('\n')
  assert.is(changedLines(many('a'), many('b')).length, 6_000)
  const content = (word: string) => spec({ content: many(word) })
  assert.ok(Buffer.byteLength(await reported(Unit, content('a'), content('b'))) < 4_096 + 100)
})

test('a summary uses the plural that the kind declares', () => {
  const kinds = {
    Unit: 'units',
    Ingress: 'ingresses',
    Endpoints: 'endpoints',
    NetworkPolicy: 'networkpolicies',
    Gateway: 'gateways',
  }
  assert.equal(
    Object.entries(kinds).map(([kind, plural]) => pluralKind({ kind, plural })),
    ['Units', 'Ingresses', 'Endpoints', 'NetworkPolicies', 'Gateways'],
  )
})

test.run()
