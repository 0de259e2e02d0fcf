/** Priority admission of new Pods. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { admitPriority, preservePriority } from '../../../../crds/kubernetes/pod/priority.ts'
import { PriorityClass } from '../../../../crds/kubernetes/quota.ts'

const test = suite('Pod: priority admission')

type Json = Record<string, unknown>
type Row = readonly [title: string, spec: Json, expect: Json | string, defaults?: readonly string[]]

const LOWER = 'PreemptLowerPriority'
const classes = (defaults: readonly string[]) =>
  [
    { metadata: { name: 'high' }, value: 1000, preemptionPolicy: 'Never' },
    { metadata: { name: 'low' }, value: -5, preemptionPolicy: LOWER },
  ].map((each) => ({ ...each, globalDefault: defaults.includes(each.metadata.name) })) as unknown as ApiObject[]

const ROWS: readonly Row[] = [
  ['the default priority is 0', {}, { priority: 0, preemptionPolicy: LOWER }],
  [
    'the class sets the priority',
    { priorityClassName: 'high' },
    { priorityClassName: 'high', priority: 1000, preemptionPolicy: 'Never' },
  ],
  [
    "Kubernetes' own classes need no object",
    { priorityClassName: 'system-node-critical' },
    { priorityClassName: 'system-node-critical', priority: 2_000_001_000, preemptionPolicy: LOWER },
  ],
  [
    'the lowest default class sets the priority',
    {},
    { priorityClassName: 'low', priority: -5, preemptionPolicy: LOWER },
    ['high', 'low'],
  ],
  ['an explicit priority is kept', { priority: 7 }, { priority: 7 }, ['high']],
  ['a class that does not exist is refused', { priorityClassName: 'x' }, 'no PriorityClass with name x was found'],
  ['a prototype property is not a class', { priorityClassName: 'constructor' }, 'no PriorityClass'],
  [
    'an explicit priority must match the class',
    { priorityClassName: 'high', priority: 5 },
    'the integer value of priority (5) must not be provided in pod spec; priority admission controller computed 1000 from the given PriorityClass name',
  ],
  [
    'an explicit preemption policy must match the class',
    { priorityClassName: 'high', preemptionPolicy: LOWER },
    'the string value of PreemptionPolicy (PreemptLowerPriority) must not be provided in pod spec; priority admission controller computed Never from the given PriorityClass name',
  ],
]

for (const [title, spec, expect, defaults = []] of ROWS)
  test(title, () => {
    const list = () => classes(defaults)
    const find = (_kind: unknown, name: string) => list().find(({ metadata }) => metadata.name === name)
    const pod = { metadata: { name: 'p' }, spec: { ...spec } } as unknown as ApiObject
    const refusal = admitPriority(pod, { find, list })
    if (typeof expect === 'string') assert.ok(refusal?.startsWith(expect), refusal)
    else assert.equal([refusal, pod.spec], [undefined, expect])
  })

test('only one class can be the default', () => {
  const create = (globalDefault: boolean, defaults: readonly string[]) =>
    PriorityClass.resolveRelated?.({ metadata: { name: 'new' }, globalDefault } as unknown as ApiObject, {
      find: () => undefined,
      list: () => classes(defaults),
    })
  assert.equal([create(true, []), create(false, ['high'])], [undefined, undefined])
  assert.match(create(true, ['high']) ?? '', /^PriorityClass high is already marked as default/)
})

test('replacing a pod with its original manifest keeps its priority', () => {
  const before = { priorityClassName: 'high', priority: 1000, preemptionPolicy: 'Never' }
  const next: Json = {}
  preservePriority(next, before)
  assert.equal(next, before)
})

test.run()
