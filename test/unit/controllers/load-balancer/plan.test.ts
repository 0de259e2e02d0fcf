import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../controllers/load-balancer/plan.ts'
import { PORT_CLAIMS } from '../../../../crds/keys/network.ts'
import type { Service } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { isolated, withIsolation } from '../../../support/objects/network-conditions.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('load balancer ingress')

const at = (addresses: Record<string, string>, isReady = true): Machine =>
  ({
    ...machine('m'),
    status: {
      addresses: Object.entries(addresses).map(([type, address]) => ({ type, address })),
      conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }],
    },
  }) as unknown as Machine
const service = (spec: object, ...ips: readonly string[]): Service =>
  ({
    metadata: { name: 'web' },
    spec: { type: 'LoadBalancer', ...spec },
    status: { loadBalancer: ips.length > 0 ? { ingress: ips.map((ip) => ({ ip })) } : {} },
  }) as unknown as Service

const MACHINES = [
  at({ InternalIP: '192.0.2.3' }),
  at({ InternalIP: '192.0.2.2', ExternalIP: '198.51.100.2' }),
  at({ InternalIP: '192.0.2.1' }, false),
]

const CASES: readonly [what: string, service: Service, machines: readonly Machine[], expected: object | undefined][] = [
  [
    'lists ready machines, preferring their external addresses',
    service({}),
    MACHINES,
    [{ ip: '192.0.2.3' }, { ip: '198.51.100.2' }],
  ],
  ['is cleared if no machine is ready', service({}, '192.0.2.3'), [], []],
  ['is not rewritten if unchanged', service({}, '192.0.2.3', '198.51.100.2'), MACHINES, undefined],
  ['is not written for another class', service({ loadBalancerClass: 'a/b' }), MACHINES, undefined],
  ['is not written for another Service type', service({ type: 'NodePort' }), MACHINES, undefined],
]

for (const [what, one, machines, expected] of CASES)
  test(`the ingress ${what}`, () => assert.equal(plan([one], machines)[0]?.ingress, expected))

const HOST = at({ InternalIP: '192.0.2.1' })
const PORT = { port: 30_000, protocol: 'TCP' } as const
const WEB = { ...service({ ports: [PORT] }), metadata: { name: 'web', namespace: 'a', creationTimestamp: '2' } }

function older(spec: object, namespace = 'a'): Service {
  return { ...service({ ports: [PORT], ...spec }), metadata: { name: 'wiki', namespace, creationTimestamp: '1' } }
}

const RIVALS: readonly [what: string, rival: Service, holder: string | undefined][] = [
  ['an older LoadBalancer takes the port', older({}), 'the Service wiki'],
  ['a Service in another namespace is not named', older({}, 'b'), 'a Service in another namespace'],
  [
    'a node port takes the port',
    older({ type: 'NodePort', ports: [{ port: 80, nodePort: 30_000 }] }),
    'the Service wiki',
  ],
  ['an external IP takes the port', older({ type: 'ClusterIP', externalIPs: ['192.0.2.1'] }), 'the Service wiki'],
  ['another protocol leaves the port free', older({ ports: [{ ...PORT, protocol: 'UDP' }] }), undefined],
  ['another class leaves the port free', older({ loadBalancerClass: 'a/b' }), undefined],
]

for (const [what, rival, holder] of RIVALS)
  test(what, () => {
    const [update] = plan([WEB, rival], [HOST])
    assert.is(update?.portsError, holder && `port 30000/TCP is in use by ${holder} on every machine`)
    assert.is(update?.ingress.length, holder ? 0 : 1)
  })

test('an older Service that claimed the port later does not take it', () => {
  const edited = older({})
  edited.metadata.annotations = { [PORT_CLAIMS]: '{"30000/TCP":"2030-01-01T00:00:00.000Z"}' }
  const errors = plan([WEB, edited], [HOST]).map(({ portsError }) => portsError)
  assert.equal(errors, [undefined, 'port 30000/TCP is in use by the Service web on every machine'])
})

test('a machine that reports the port as taken is left out', () => {
  const portConflicts = [{ ...PORT, service: 'a/web', holder: 'Process' as const }]
  const taken = { ...HOST, status: { ...HOST.status, portConflicts } }
  const [update] = plan([WEB], [taken, at({ InternalIP: '192.0.2.2' })])
  assert.equal(update?.ingress, [{ ip: '192.0.2.2' }])
  assert.is(update?.portsError, 'port 30000/TCP is in use by a program on m')
})

test('an isolated machine is left out, unless the traffic policy is Local', () => {
  const machines = [isolated(HOST), at({ InternalIP: '192.0.2.2' })]
  assert.equal(plan([WEB], machines)[0]?.ingress, [{ ip: '192.0.2.2' }])
  assert.is(plan([service({ externalTrafficPolicy: 'Local' })], machines)[0]?.ingress.length, 2)
})

test('a machine with a failed disk is left out, unless there is no other', () => {
  const failed = withIsolation(HOST, { reason: 'DiskFailure' })
  assert.equal(plan([WEB], [failed, at({ InternalIP: '192.0.2.2' })])[0]?.ingress, [{ ip: '192.0.2.2' }])
  assert.equal(plan([WEB], [failed])[0]?.ingress, [{ ip: '192.0.2.1' }])
})

test.run()
