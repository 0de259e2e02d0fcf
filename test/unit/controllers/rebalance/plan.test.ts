/** Which moves a rebalance makes. */
import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { rebalance } from '../../../../controllers/rebalance/run.ts'
import type { Kind } from '../../../../crds/kind/kind.ts'
import { propertyRuns } from '../../../support/inputs/input-counts.ts'
import {
  budget,
  host,
  inDefault,
  ofKind,
  ownedBy,
  replicated,
  runningPod,
  runningUnit,
  spreadOver,
} from '../../../support/objects/running-objects.ts'

const test = suite('rebalance plans')
const THREE = [host('m1', { zone: 'a' }), host('m2', { zone: 'a' }), host('m3', { zone: 'b' })]

async function plan(objects: readonly object[]) {
  const client = { list: async (kind: Kind) => ({ items: ofKind(objects.flat(), kind) }) } as never
  const moves: { name: string; from: string; to: string }[] = []
  const kept = await rebalance({
    client,
    dryRun: true,
    timeoutMs: 0,
    signal: new AbortController().signal,
    afterMove: ({ group, from }, to) => moves.push(...group.map(({ name }) => ({ name, from, to }))),
  })
  return {
    moves,
    paths: moves.map(({ from, to }) => `${from} ${to}`).sort(),
    reasons: [...new Set(Object.values(kept))],
  }
}

const web = (machines: string[], pod = {}) => replicated('ReplicaSet', 'web', machines, pod)
const onM1 = ['m1', 'm1', 'm1']
const instances = (prefix: string, spec: (at: number) => object = () => ({})) =>
  onM1.map((machine, at) => runningUnit(`${prefix}@${at}.service`, machine, spec(at)))
const mounted = (source: object, readOnly = false) => ({
  volumes: [{ name: 'v', ...source }],
  container: { volumeMounts: [{ name: 'v', readOnly }] },
})

const MOVES: [what: string, objects: object[], paths: string[]][] = [
  ['an empty machine is filled', web(['m1', 'm1', 'm1', 'm2', 'm2', 'm2']), ['m1 m3', 'm2 m3']],
  ['a difference of one is even', web(['m1', 'm1', 'm2', 'm3']), []],
  [
    'spread is restored even though the load is even',
    [web(['m1', 'm2'], spreadOver('zone', 'web')), runningPod('other', 'm3')],
    ['m1 m3'],
  ],
  ['one move serves spread and load', web(['m1', 'm1', 'm2'], spreadOver('zone', 'web', 'ScheduleAnyway')), ['m1 m3']],
  [
    'one large workload moves instead of several small ones',
    [web(['m1', 'm2'], { cpu: '2' }), replicated('ReplicaSet', 'small', [...onM1, 'm1'], { cpu: '500m' })],
    ['m1 m3'],
  ],
  [
    'units move with their followers',
    [instances('a'), instances('b', (at) => ({ placement: { machineOf: [`a@${at}.service`] } }))],
    ['m1 m2', 'm1 m2', 'm1 m3', 'm1 m3'],
  ],
  [
    'a read-only host path is no local volume',
    web(onM1, mounted({ hostPath: { path: '/usr' } }, true)),
    ['m1 m2', 'm1 m3'],
  ],
]
for (const [what, objects, paths] of MOVES)
  test(what, async () => assert.equal((await plan([...THREE, ...objects])).paths, paths))

const [oldSet, ...oldPods] = web(onM1)
const rollingOut = [
  inDefault('apps/v1', 'Deployment', 'web', { spec: { replicas: 4 } }),
  { ...oldSet, metadata: { ...oldSet?.metadata, ...ownedBy('apps/v1', 'Deployment', 'web') } },
  ...oldPods,
]
const KEPT: [reason: string, objects: object[]][] = [
  ['it is exclusive', instances('a', () => ({ failover: 'exclusive' }))],
  ['it has a local volume', instances('a', () => ({ content: '[Service]\nStateDirectory=a\n' }))],
  ['it has a local volume', web(onM1, mounted({ hostPath: { path: '/srv' } }))],
  ['it has a local volume', web(onM1, mounted({ emptyDir: {} }))],
  ['it is the only ready replica', [web(['m1']), runningUnit('a.service', 'm1'), runningUnit('b.service', 'm1')]],
  [
    'nothing would recreate it elsewhere, or it would lose its work',
    [replicated('Job', 'j', onM1), runningPod('bare', 'm1')],
  ],
  ['not all of its replicas are ready and up to date', web([...onM1, 'm1']).slice(0, -1)],
  ['not all of its replicas are ready and up to date', rollingOut],
  ['the disruption budget web needs 3 and has 3', [web(onM1), budget('web', { minAvailable: 3 })]],
]
for (const [at, [reason, objects]] of KEPT.entries())
  test(`kept ${at}: ${reason}`, async () =>
    assert.equal(await plan([...THREE, ...objects]), { moves: [], paths: [], reasons: [reason] }))

test('the last two replicas are not put on one machine to even out load', async () => {
  const crowded = [host('m1'), host('m2'), web(['m1', 'm2']), replicated('DaemonSet', 'd', onM1)]
  const { moves, reasons } = await plan(crowded)
  assert.equal([moves, reasons.includes('all of its replicas would share one machine')], [[], true])
})

test('a cordoned machine neither gives nor receives', async () => {
  const cordoned = host('m1', {}, { spec: { unschedulable: true } })
  for (const machine of ['m1', 'm2'])
    assert.equal((await plan([cordoned, host('m2'), web([machine, machine])])).moves, [])
})

test('on random fleets, the plan ends and a second one is empty', async () => {
  const app = fc.record({
    machines: fc.array(fc.constantFrom('m1', 'm1', 'm2', 'm3'), { minLength: 2, maxLength: 5 }),
    cpu: fc.constantFrom(undefined, '100m', '300m', '700m'),
    spread: fc.constantFrom(undefined, 'DoNotSchedule', 'ScheduleAnyway'),
    key: fc.constantFrom('zone', 'kubernetes.io/hostname'),
  })
  const property = fc.asyncProperty(fc.array(app, { maxLength: 4 }), async (apps) => {
    const objects = [
      ...THREE,
      host('m4', { zone: 'c' }, { cpu: '2' }),
      ...apps.flatMap(({ machines, cpu, spread, key }, at) =>
        replicated('ReplicaSet', `a${at}`, machines, { cpu, ...(spread && spreadOver(key, `a${at}`, spread)) }),
      ),
    ]
    const targets = new Map((await plan(objects)).moves.map(({ name, to }) => [name.split('/')[2], to]))
    const moved = (objects as { metadata: { name: string }; spec?: object }[]).map((each) =>
      targets.has(each.metadata.name)
        ? { ...each, spec: { ...each.spec, nodeName: targets.get(each.metadata.name) } }
        : each,
    )
    assert.equal((await plan(moved)).moves, [])
  })
  await fc.assert(property, propertyRuns(60))
})

test.run()
