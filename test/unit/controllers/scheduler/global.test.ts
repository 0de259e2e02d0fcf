import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { asUnits } from '../../../../controllers/scheduler/pods.ts'
import { machinesForGlobal } from '../../../../controllers/scheduler/simulate.ts'
import { placeGlobal } from '../../../../controllers/unit-set/neighbors.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { createObjectCache } from '../../../../lib/client/informer.ts'
import { machine, unit } from '../../../support/objects/objects.ts'

const log = pino({ level: 'silent' })
const test = suite('placement of Global units')
const content = (xFleet = '') => `[Service]\nExecStart=/bin/true\n[X-Fleet]\nGlobal=true\n${xFleet}\n`
const parent = (name: string, xFleet?: string, spec: Partial<Unit['spec']> = {}) =>
  unit(`${name}.service`, { spec: { content: content(xFleet), ...spec }, metadata: { uid: name } })
const instance = (of: string, machineName: string, xFleet?: string) => {
  const owner = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', name: `${of}.service`, uid: of, controller: true }
  const spec = { content: content(xFleet), unitName: `${of}.service`, machineName }
  return unit(`${of}.${machineName}.service`, { spec, metadata: { ownerReferences: [owner] } })
}
const plain = (name: string, machineName: string, xFleet = '') =>
  unit(name, { spec: { content: `[Service]\nExecStart=/bin/true\n[X-Fleet]\n${xFleet}\n`, machineName } })
const labelled = (name: string, labels: Record<string, string>): Machine => {
  const { metadata, ...rest } = machine(name)
  return { ...rest, metadata: { ...metadata, labels } }
}
const tainted = (name: string, effect: 'NoSchedule' | 'NoExecute') =>
  machine(name, { spec: { taints: [{ key: 'gpu', effect }] } })
const small = (name: string): Machine => {
  const { status, ...rest } = machine(name)
  return { ...rest, status: { ...status, allocatable: { cpu: '1' } } }
}
const podOn = (nodeName: string, cpu: string) =>
  ({
    metadata: { name: `on-${nodeName}`, namespace: 'default' },
    spec: { nodeName, containers: [{ name: 'main', resources: { requests: { cpu } } }] },
  }) as unknown as Pod
const inactive = (one: Unit): Unit => ({ ...one, spec: { ...one.spec, desiredState: 'inactive' } })
const createdIn = (year: number, one: Unit): Unit => ({
  ...one,
  metadata: { ...one.metadata, creationTimestamp: `${year}-01-01T00:00:00Z` },
})
const requesting = { resources: { requests: { cpu: '2' } } }

interface Row {
  readonly title: string
  readonly parent?: Unit
  readonly machines?: readonly Machine[]
  readonly units?: readonly Unit[]
  readonly present?: readonly string[]
  readonly expect: readonly string[]
  readonly dependsOnUnits?: boolean
}

const rows: readonly Row[] = [
  { title: 'runs on all machines, in name order', machines: [machine('m2'), machine('m1')], expect: ['m1', 'm2'] },
  { title: 'an empty fleet gets no instances', machines: [], expect: [] },
  {
    title: 'skips a machine that is not ready',
    machines: [machine('m1', { ready: 'Unknown' }), machine('m2')],
    expect: ['m2'],
  },
  {
    title: 'stays on a lost machine',
    machines: [machine('m1', { ready: 'Unknown' })],
    present: ['m1'],
    expect: ['m1'],
  },
  { title: 'skips a cordoned machine', machines: [machine('m1', { spec: { unschedulable: true } })], expect: [] },
  {
    title: 'stays on a cordoned machine',
    machines: [machine('m1', { spec: { unschedulable: true } })],
    present: ['m1'],
    expect: ['m1'],
  },
  {
    title: 'runs only on machines with matching metadata',
    parent: parent('g', 'MachineMetadata=disk=ssd'),
    machines: [labelled('m1', { disk: 'ssd' }), machine('m2')],
    expect: ['m1'],
  },
  {
    title: 'leaves a machine that loses its metadata',
    parent: parent('g', 'MachineMetadata=disk=ssd'),
    present: ['m1'],
    expect: [],
  },
  {
    title: 'runs only on machines with matching labels',
    parent: parent('g', '', { placement: { machineSelector: { matchLabels: { zone: 'a' } } } }),
    machines: [labelled('m1', { zone: 'b' }), labelled('m2', { zone: 'a' })],
    expect: ['m2'],
  },
  { title: 'NoSchedule prevents a new instance', machines: [tainted('m1', 'NoSchedule')], expect: [] },
  {
    title: 'NoSchedule keeps an existing instance',
    machines: [tainted('m1', 'NoSchedule')],
    present: ['m1'],
    expect: ['m1'],
  },
  { title: 'NoExecute evicts an instance', machines: [tainted('m1', 'NoExecute')], present: ['m1'], expect: [] },
  {
    title: 'a tolerated taint is ignored',
    parent: parent('g', '', { placement: { tolerations: [{ operator: 'Exists' }] } }),
    machines: [tainted('m1', 'NoExecute')],
    expect: ['m1'],
  },
  {
    title: 'count and spread limits never exclude the single instance of a machine',
    parent: parent('g', '', {
      placement: {
        maxPerMachine: 1,
        spread: [{ topologyKey: 'none', maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' }],
      },
    }),
    units: [instance('g', 'm1')],
    present: ['m1'],
    expect: ['m1'],
  },
  {
    title: 'skips a machine with a unit that it conflicts with',
    parent: parent('g', 'Conflicts=x*'),
    units: [plain('x.service', 'm1')],
    expect: [],
    dependsOnUnits: true,
  },
  {
    title: 'skips a machine with a unit that conflicts with it',
    units: [plain('x.service', 'm1', 'Conflicts=g.service')],
    expect: [],
    dependsOnUnits: true,
  },
  {
    title: 'an existing instance takes precedence over an ordinary unit',
    parent: parent('g', 'Conflicts=x*'),
    units: [plain('x.service', 'm1')],
    present: ['m1'],
    expect: ['m1'],
  },
  {
    title: 'an inactive instance does not evict a running unit when it is launched',
    parent: parent('g', 'Conflicts=x*'),
    units: [plain('x.service', 'm1'), inactive(instance('g', 'm1', 'Conflicts=x*'))],
    present: ['m1'],
    expect: [],
    dependsOnUnits: true,
  },
  {
    title: 'an inactive instance does not evict a running Global unit',
    parent: parent('g', 'Conflicts=h*'),
    units: [instance('h', 'm1'), inactive(instance('g', 'm1', 'Conflicts=h*'))],
    present: ['m1'],
    expect: [],
    dependsOnUnits: true,
  },
  {
    title: 'an inactive instance does not overcommit its machine when it is launched',
    parent: parent('g', '', { resources: { requests: { cpu: '500m' } } }),
    machines: [small('m1')],
    units: [...asUnits([podOn('m1', '700m')]), inactive(instance('g', 'm1'))],
    present: ['m1'],
    expect: [],
    dependsOnUnits: true,
  },
  {
    title: 'an inactive instance stays on a cordoned machine',
    machines: [machine('m1', { spec: { unschedulable: true } })],
    units: [inactive(instance('g', 'm1'))],
    present: ['m1'],
    expect: ['m1'],
  },
  {
    title: 'a new conflict does not evict an older unit',
    parent: createdIn(2026, parent('g', 'Conflicts=x*')),
    units: [createdIn(2025, plain('x.service', 'm1')), instance('g', 'm1')],
    present: ['m1'],
    expect: [],
    dependsOnUnits: true,
  },
  {
    title: 'a new conflict moves a younger unit',
    parent: createdIn(2025, parent('g', 'Conflicts=x*')),
    units: [createdIn(2026, plain('x.service', 'm1')), instance('g', 'm1')],
    present: ['m1'],
    expect: ['m1'],
  },
  {
    title: 'it never conflicts with its own instances',
    parent: parent('g', 'Conflicts=g*'),
    units: [instance('g', 'm2', 'Conflicts=g*')],
    machines: [machine('m1'), machine('m2')],
    present: ['m2'],
    expect: ['m1', 'm2'],
  },
  {
    title: 'of two conflicting Global units, the one whose name sorts last leaves',
    parent: parent('g', 'Conflicts=f*'),
    units: [instance('f', 'm1')],
    present: ['m1'],
    expect: [],
    dependsOnUnits: true,
  },
  {
    title: 'of two conflicting Global units, the one whose name sorts first stays',
    parent: parent('g', 'Conflicts=h*'),
    units: [instance('h', 'm1')],
    present: ['m1'],
    expect: ['m1'],
  },
  {
    title: 'skips a machine where its requests do not fit',
    parent: parent('g', '', requesting),
    machines: [small('m1'), machine('m2')],
    expect: ['m2'],
    dependsOnUnits: true,
  },
  {
    title: 'skips a machine whose capacity a pod uses',
    parent: parent('g', '', { resources: { requests: { cpu: '500m' } } }),
    machines: [small('m1'), small('m2')],
    units: asUnits([podOn('m1', '700m'), podOn('m2', '300m')]),
    expect: ['m2'],
    dependsOnUnits: true,
  },
]

for (const { title, expect, dependsOnUnits = false, ...given } of rows)
  test(title, () => {
    const { parent: of = parent('g'), machines = [machine('m1')], units = [], present = [] } = given
    const question = { parent: of, machines, present: new Set(present), now: new Date() }
    assert.equal(machinesForGlobal({ ...question, units: [...units, of] }), { machines: expect, dependsOnUnits })
    const sources = { units: createObjectCache(log), pods: createObjectCache(log) }
    sources.units.replace([...units, of])
    const indexed = placeGlobal(sources as unknown as Parameters<typeof placeGlobal>[0], question)
    assert.equal(indexed.machines, expect, 'with only the units that the indexes find')
  })

test.run()
