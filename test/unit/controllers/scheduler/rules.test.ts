/** The decisions of each placement rule, for fleet's test cases and ours. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../controllers/scheduler/plan.ts'
import { RULES } from '../../../../controllers/scheduler/rules/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { reporting } from '../../../support/objects/network-conditions.ts'
import { machine, unit } from '../../../support/objects/objects.ts'
import { brief, east, fields, file, host, on, tainted, west } from './placement-objects.ts'

const test = suite('placement rules')

const listener = (name: string, port: number, spec = {}) =>
  unit(name, { spec: { ports: [{ port, protocol: 'TCP' }], ...spec } })
const prefersEast = { placement: { preferred: [{ weight: 5, machineSelector: { matchLabels: { region: 'east' } } }] } }
const loadOnM2 = [unit('x.service', { spec: on('m2') }), unit('y.service', { spec: on('m2') })]

type Row = readonly [title: string, units: readonly Unit[], machines: readonly Machine[], expect: readonly string[]]
/** One table per rule. A new rule must add its table here. */
const TABLES: Readonly<Record<string, readonly Row[]>> = {
  unitPorts: [
    [
      'a free port outweighs the load',
      [listener('a.service', 80), listener('b.service', 80, on('m1')), ...loadOnM2],
      [east, west],
      ['a.service bind m2'],
    ],
    [
      'a free port outweighs a preferred machine',
      [listener('a.service', 80, prefersEast), listener('b.service', 80, on('m1'))],
      [east, west],
      ['a.service bind m2'],
    ],
    [
      'a preference decides among the machines with a free port',
      [listener('a.service', 80, prefersEast), unit('x.service', { spec: on('m1') })],
      [east, west],
      ['a.service bind m1'],
    ],
    [
      'a free port outweighs a PreferNoSchedule taint',
      [listener('a.service', 80), listener('b.service', 80, on('m2'))],
      [tainted('m1', 'PreferNoSchedule'), west],
      ['a.service bind m1'],
    ],
    [
      'a free port outweighs a fault of the network, which can pass',
      [listener('a.service', 80), listener('b.service', 80, on('m2'))],
      [reporting(east, 'PeersUnreachable'), west],
      ['a.service bind m1'],
    ],
    [
      'a different port is no conflict',
      [listener('a.service', 81), listener('b.service', 80, on('m1')), ...loadOnM2],
      [east, west],
      ['a.service bind m1'],
    ],
    [
      'units that are placed in one round avoid each other',
      [listener('a.service', 80), listener('b.service', 80), ...loadOnM2],
      [east, west],
      ['a.service bind m1', 'b.service bind m2'],
    ],
    [
      'units share a port if no other machine fits',
      [listener('a.service', 80), listener('b.service', 80, on('m1'))],
      [east],
      ['a.service bind m1'],
    ],
  ],
  ready: [
    [
      'only ready machines get units',
      [unit('a.service')],
      [machine('m1', { ready: 'False' }), west],
      ['a.service bind m2'],
    ],
    [
      'bound units stay on a machine that is not ready',
      [unit('a.service', { spec: on('m1') })],
      [machine('m1', { ready: 'False' }), west],
      [],
    ],
  ],
  schedulable: [
    [
      'a cordoned machine gets nothing',
      [unit('a.service')],
      [host('m1', {}, { unschedulable: true }), west],
      ['a.service bind m2'],
    ],
    [
      'a cordoned machine keeps its units',
      [unit('a.service', { spec: on('m1') })],
      [host('m1', {}, { unschedulable: true }), west],
      [],
    ],
  ],
  machineID: [
    [
      'MachineID may be its first 8 characters',
      [file('a.service', 'MachineID=m2m2m2m2')],
      [east, west],
      ['a.service bind m2'],
    ],
    [
      'MachineID cannot be a 7-character prefix',
      [file('a.service', 'MachineID=m2m2m2m')],
      [west],
      ['a.service: 0 of 1 machines are available: m2: not machine m2m2m2m'],
    ],
  ],
  machineMetadata: [
    [
      'metadata: any value of a key, all keys',
      [file('a.service', 'MachineMetadata="region=west" "disk=hdd"\nMachineMetadata=region=east')],
      [east, west],
      ['a.service bind m2'],
    ],
    [
      'labels with a domain are not metadata',
      [file('a.service', 'MachineMetadata=kubernetes.io/os=linux')],
      [east],
      ['a.service: 0 of 1 machines are available: m1: has no metadata kubernetes.io/os=linux'],
    ],
  ],
  machineSelector: [
    [
      'label expressions: Gt, NotIn, Exists',
      [
        fields('a.service', {
          machineSelector: {
            matchExpressions: [
              { key: 'cpus', operator: 'Gt', values: ['8'] },
              { key: 'region', operator: 'NotIn', values: ['east'] },
              { key: 'disk', operator: 'Exists' },
            ],
          },
        }),
      ],
      [east, west],
      ['a.service bind m2'],
    ],
  ],
  noSchedule: [
    [
      'a NoSchedule taint evicts nothing',
      [unit('a.service', { spec: on('m1') })],
      [tainted('m1', 'NoSchedule'), west],
      [],
    ],
  ],
  noExecute: [
    [
      'a NoExecute taint evicts',
      [unit('a.service', { spec: on('m1') })],
      [tainted('m1', 'NoExecute'), west],
      ['a.service bind m2'],
    ],
    [
      'a toleration lets it stay',
      [fields('a.service', { tolerations: [{ key: 'k', value: 'v' }] }, on('m1'))],
      [tainted('m1', 'NoExecute'), west],
      [],
    ],
  ],
  machineOf: [
    [
      'a follower leaves with its leader',
      [
        unit('l.service', { spec: { desiredState: 'inactive', machineName: 'm1' } }),
        file('f.service', 'MachineOf=l.service', on('m1')),
      ],
      [east],
      ['f.service unbind m1', 'l.service unbind m1'],
    ],
    [
      'MachineOf with specifiers pairs instances',
      [unit('web@2.service', { spec: on('m2') }), file('side@2.service', 'MachineOf=web@%i.service')],
      [east, west],
      ['side@2.service bind m2'],
    ],
    [
      'a cycle of followers is placed together, where all fit',
      [
        file('a.service', 'MachineOf=b.service'),
        file('b.service', 'MachineOf=c.service\nMachineMetadata=disk=hdd'),
        file('c.service', 'MachineOf=a.service'),
      ],
      [east, west],
      ['a.service bind m2', 'b.service bind m2', 'c.service bind m2'],
    ],
  ],
  conflicts: [
    [
      'Conflicts hold in both directions and one line names two',
      [
        unit('a.service', { spec: on('m1') }),
        file('b.service', 'Conflicts=a.service c.service'),
        file('c.service', ''),
      ],
      [east, west],
      ['b.service bind m2', 'c.service bind m1'],
    ],
    [
      'a unit does not conflict with its own pattern',
      [file('w@1.service', 'Conflicts=w@*.service')],
      [east],
      ['w@1.service bind m1'],
    ],
    [
      'the younger of two that conflict moves',
      [
        unit('old.service', { spec: on('m1'), metadata: { creationTimestamp: '2026-01-01T00:00:00Z' } }),
        unit('new.service', {
          spec: { ...on('m1'), placement: { conflicts: ['old.service'] } },
          metadata: { creationTimestamp: '2026-01-02T00:00:00Z' },
        }),
      ],
      [east, west],
      ['new.service bind m2'],
    ],
  ],
  replaces: [
    [
      'the replaced unit moves, and the replacing one stays',
      [unit('v.service', { spec: on('m1') }), file('k.service', 'Replaces=v*', on('m1'))],
      [east, west],
      ['v.service bind m2'],
    ],
    [
      'units that replace each other can share a machine',
      [file('v.service', 'Replaces=k*', on('m1')), file('k.service', 'Replaces=v*', on('m1'))],
      [east, west],
      [],
    ],
  ],
  resources: [
    [
      'no machine is overcommitted',
      [
        unit('a.service', { spec: { ...on('m1'), resources: { requests: { memory: '600Mi' } } } }),
        unit('b.service', { spec: { resources: { requests: { memory: '600Mi', cpu: '500m' } } } }),
      ],
      [east],
      ['b.service: 0 of 1 machines are available: m1: has insufficient memory for 600Mi'],
    ],
    ...[
      ['1234567890123', '1.12Ti'],
      ['900G', '900G'],
      ['7812345Ki', '7.45Gi'],
    ].map(
      ([amount = '', text]): Row => [
        `a request of ${amount} is printed as ${text}`,
        [unit('b.service', { spec: { resources: { requests: { memory: amount } } } })],
        [east],
        [`b.service: 0 of 1 machines are available: m1: has insufficient memory for ${text}`],
      ],
    ),
    [
      'a stored negative request frees no capacity',
      [
        unit('a.service', { spec: { ...on('m1'), resources: { requests: { memory: '-1000Gi' } } } }),
        unit('b.service', { spec: { resources: { requests: { memory: '900Gi' } } } }),
      ],
      [east],
      ['b.service: 0 of 1 machines are available: m1: has insufficient memory for 900Gi'],
    ],
    [
      'requests decide before the number of units',
      [
        unit('a.service', { spec: { ...on('m1'), resources: { requests: { cpu: 1 } } } }),
        unit('b.service', { spec: on('m2') }),
        unit('c.service', { spec: on('m2') }),
        unit('d.service', { spec: { resources: { requests: { cpu: '0.5' } } } }),
      ],
      [east, west],
      ['d.service bind m2'],
    ],
  ],
  spread: [
    [
      'DoNotSchedule rejects a machine that would exceed the skew',
      [1, 2, 3].map((n) =>
        fields(
          `w@${n}.service`,
          { spread: [{ topologyKey: 'region', maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' }] },
          n < 3 ? on('m1') : {},
        ),
      ),
      [east, west],
      ['w@3.service bind m2'],
    ],
    [
      'ScheduleAnyway only prefers an even spread',
      [1, 2, 3].map((n) =>
        fields(`w@${n}.service`, {
          spread: [{ topologyKey: 'region', maxSkew: 1, whenUnsatisfiable: 'ScheduleAnyway' }],
        }),
      ),
      [east, west],
      ['w@1.service bind m1', 'w@2.service bind m2', 'w@3.service bind m1'],
    ],
  ],
  maxPerMachine: [
    [
      'the number of units with one label is limited',
      [
        unit('a.service', { spec: on('m2'), metadata: { labels: { app: 'x' } } }),
        unit('b.service', {
          spec: { placement: { maxPerMachine: 1, countBy: 'app' } },
          metadata: { labels: { app: 'x' } },
        }),
      ],
      [west],
      ['b.service: 0 of 1 machines are available: m2: has 1 of these already'],
    ],
  ],
  preferNoSchedule: [
    [
      'PreferNoSchedule is only preferred',
      [unit('a.service')],
      [tainted('m1', 'PreferNoSchedule'), west],
      ['a.service bind m2'],
    ],
  ],
  preferred: [
    [
      'preferred beats load',
      [
        unit('x.service', { spec: on('m2') }),
        fields('a.service', { preferred: [{ weight: 5, machineSelector: { matchLabels: { region: 'west' } } }] }),
      ],
      [east, west],
      ['a.service bind m2'],
    ],
  ],
  fewestUnits: [
    [
      'the machine with the fewest units',
      [unit('x.service', { spec: on('m1') }), unit('a.service')],
      [east, west],
      ['a.service bind m2'],
    ],
  ],
}

for (const [rule, rows] of Object.entries(TABLES))
  for (const [title, units, machines, expect] of rows)
    test(`${rule}: ${title}`, () => assert.equal(plan({ units, machines, assumed: new Map() }).map(brief), expect))

/** These rules have their own test files, such as pod-rules.test.ts and state.test.ts. */
const TESTED_SEPARATELY = [
  'claims',
  'disk',
  'hostPorts',
  'nodeAffinity',
  'podAffinity',
  'podNetwork',
  'podSpread',
  'containerFiles',
  'preparedImage',
  'pressure',
  'resourceClaims',
  'runsPods',
  'state',
  'volumeData',
]

test('every scheduling rule has a table of test cases', () => {
  assert.equal([...Object.keys(TABLES), ...TESTED_SEPARATELY].toSorted(), RULES.map(({ name }) => name).toSorted())
})

test.run()
