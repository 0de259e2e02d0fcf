import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../../controllers/load-balancer/plan.ts'
import type { Service } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { machine } from '../../../support/objects.ts'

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

test.run()
