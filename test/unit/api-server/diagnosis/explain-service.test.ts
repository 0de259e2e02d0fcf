/** `flotilla why service/…` finds where traffic fails and suggests the next step. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  explainService,
  type ServiceSnapshot,
  selectEndpointsToProbe,
} from '../../../../api-server/diagnosis/explain/service.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../../crds/kubernetes/compose-labels.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { ProbeResult } from '../../../../lib/domain/diagnosis/report.ts'
import { machine, unit } from '../../../support/objects/objects.ts'

const test = suite('why for Services')

type Objects = { readonly [K in keyof ServiceSnapshot]?: unknown }

const IN_DEFAULT = { namespace: 'default' }
const WEB = { app: 'web' }
const service = (spec: object = {}) => ({
  metadata: { name: 'web', ...IN_DEFAULT },
  spec: { selector: WEB, ports: [{ port: 80, targetPort: 'http', protocol: 'TCP' }], ...spec },
})
const pod = (name: string, { labels = WEB, ready = 'True', port = 'http' } = {}) => ({
  metadata: { name, ...IN_DEFAULT, labels },
  spec: { nodeName: 'm1', containers: [{ name: 'c', ports: [{ name: port, containerPort: 8080, protocol: 'TCP' }] }] },
  status: {
    phase: 'Running',
    podIP: '10.244.1.2',
    conditions: [{ type: 'Ready', status: ready, message: 'containers with unready status: [c]' }],
  },
})
const slice = (target: string, port = 8080) => ({
  ports: [{ name: '', port, protocol: 'TCP' }],
  endpoints: [{ addresses: ['10.244.1.2'], conditions: { ready: true }, nodeName: 'm1', targetRef: refOf(target) }],
})
const refOf = (target: string) => {
  const [kind = '', name] = target.split('/')
  return { kind, name }
}
const served = { pods: [pod('a')], slices: [slice('Pod/a')] }
const policy = (name: string, spec: object) => ({ metadata: { name }, spec: { podSelector: {}, ...spec } })
const attempts = (responses: Readonly<Record<string, ProbeResult['answer']>>) =>
  Object.entries(responses).map(([name, response]) => ({
    machine: name,
    address: '10.244.1.2',
    port: 8080,
    answer: response,
  }))
const running = (status: 'True' | 'False') => ({
  machineName: 'm1',
  currentState: 'launched' as const,
  conditions: [{ type: 'Active', status, reason: 'Running', message: '', lastTransitionTime: '' }],
})
const db = (spec: object, active: 'True' | 'False' = 'True') =>
  unit('db.service', { spec, status: running(active), metadata: { labels: WEB } })
const PORTS = { ports: [{ name: 'http', port: 8080, protocol: 'TCP' }] }
const outside: Machine = {
  ...machine('m2'),
  status: {
    conditions: [
      ...(machine('m2').status?.conditions ?? []),
      { type: 'NetworkReady', status: 'False', reason: 'X', message: 'nft is missing', lastTransitionTime: '' },
    ],
  },
}

const ROWS: readonly (readonly [title: string, objects: Objects, verdict: RegExp, because: RegExp, next: RegExp])[] = [
  ['a healthy Service', served, /^routes to 1 endpoint$/, /^$/, /^$/],
  [
    'a Compose service that has withdrawn one of two unready pods',
    {
      service: {
        ...service({ publishNotReadyAddresses: true }),
        metadata: { name: 'web', labels: { [MANAGED_BY_LABEL]: MANAGED_BY } },
      },
      pods: [pod('a', { ready: 'False' }), pod('b', { ready: 'False' })],
      slices: [slice('Pod/a')],
    },
    /^routes to 1 of 2 endpoints$/,
    /^pod\/b /,
    /why pod\/default\/b/,
  ],
  [
    'another name',
    { service: service({ type: 'ExternalName', externalName: 'db.example.org' }) },
    /^is an alias for db\.example\.org$/,
    /no address or endpoints/,
    /^$/,
  ],
  ['no ports', { service: service({ ports: [] }) }, /^has no working endpoints$/, /has no ports/, /spec\.ports/],
  [
    'no selector and no endpoints',
    { service: service({ selector: undefined }) },
    /^has no working endpoints$/,
    /no selector/,
    /create Endpoints named web/,
  ],
  [
    'no selector, with manual endpoints',
    { service: service({ selector: undefined }), slices: [slice('Pod/a')] },
    /^routes to 1 endpoint$/,
    /its endpoints are managed manually/,
    /^$/,
  ],
  ['no matching backends', {}, /^has no working endpoints$/, /nothing .* has the labels app=web/, /--show-labels/],
  [
    'a mistyped label',
    { pods: [pod('other', { labels: { app: 'mail' } }), pod('a', { labels: { app: 'weeb' } })] },
    /^has no working endpoints$/,
    /the closest match is pod\/a: it has app=weeb, not app=web/,
    /kubectl patch service web -n default -p '\{"spec":\{"selector":\{"app":"weeb"\}\}\}'/,
  ],
  [
    'only one of two selector labels matches',
    { service: service({ selector: { ...WEB, tier: 'front' } }), pods: [pod('a')] },
    /^has no working endpoints$/,
    /the closest match is pod\/a: it has no tier=front/,
    /^give pod\/a the label tier=front/,
  ],
  [
    'a pod that is not ready',
    { pods: [pod('a', { ready: 'False' })], machines: [machine('m1')] },
    /^has no working endpoints$/,
    /pod\/a runs on m1, and is not ready: containers with unready status/,
    /flotilla why pod\/default\/a/,
  ],
  [
    'one of two is not ready',
    { ...served, pods: [pod('a'), pod('b', { ready: 'False' })] },
    /^routes to 1 of 2 endpoints$/,
    /^pod\/b /,
    /pod\/default\/b/,
  ],
  [
    'a port name that no container declares',
    { pods: [pod('a', { port: 'web' })] },
    /^has no working endpoints$/,
    /pod\/a has no TCP port named http; it has web \(8080\)/,
    /set targetPort/,
  ],
  [
    'endpoints that no controller writes',
    { pods: [pod('a')] },
    /^has no working endpoints$/,
    /not been created yet/,
    /flotilla-controllers/,
  ],
  [
    'a unit without ports',
    { units: [db({})] },
    /^has no working endpoints$/,
    /unit\/db.service declares no ports/,
    /spec\.ports/,
  ],
  [
    'a set whose instances have no labels',
    { units: [db({ ...PORTS, replicas: 2 })] },
    /^has no working endpoints$/,
    /its instances do not have its labels/,
    /spec\.template\.labels/,
  ],
  ['a unit that serves', { units: [db(PORTS)], slices: [slice('Unit/db.service')] }, /^routes to 1/, /^$/, /^$/],
  [
    'a unit that does not run',
    { units: [db(PORTS, 'False')] },
    /^has no working endpoints$/,
    /unit\/db.service does not run/,
    /flotilla why unit\/db\.service/,
  ],
  [
    'a port without a listener',
    { ...served, attempts: attempts({ m1: 'refused', m2: 'refused' }) },
    /^has no working endpoints$/,
    /pod\/a does not listen on port 8080/,
    /set targetPort/,
  ],
  [
    'a route that is missing on m2',
    { ...served, attempts: attempts({ m1: 'open', m2: 'silent' }) },
    /^routes to 1 endpoint$/,
    /^m2 does not reach pod\/a at 10\.244\.1\.2:8080$/,
    /why machine\/m2/,
  ],
  [
    'a machine that is not in the network',
    { ...served, machines: [machine('m1'), outside] },
    /^routes to 1 endpoint$/,
    /^m2 is not in the network: nft is missing$/,
    /why machine\/m2/,
  ],
  [
    'a user without exec permission sees that no probe ran',
    { ...served, attempts: undefined },
    /^routes to 1 endpoint$/,
    /connectivity was not tested/,
    /^$/,
  ],
  [
    'a policy that denies all ingress',
    { ...served, policies: [policy('deny', { policyTypes: ['Ingress'] })] },
    /^has no working endpoints$/,
    /pod\/a denies all traffic to port 8080 because of NetworkPolicy deny/,
    /kubectl edit networkpolicy deny -n default/,
  ],
  [
    'a policy that opens another port only',
    { ...served, policies: [policy('ssh', { ingress: [{ ports: [{ port: 22, protocol: 'TCP' }] }] })] },
    /^has no working endpoints$/,
    /NetworkPolicy ssh/,
    /edit networkpolicy ssh/,
  ],
  ...[
    policy('open', { ingress: [{}] }),
    policy('by-name', { ingress: [{ ports: [{ port: 'http', protocol: 'TCP' }] }] }),
    policy('range', { ingress: [{ ports: [{ port: 8000, endPort: 9000, protocol: 'TCP' }] }] }),
    policy('outward', { policyTypes: ['Egress'] }),
    policy('others', { podSelector: { matchLabels: { app: 'mail' } }, policyTypes: ['Ingress'] }),
  ].map((one) => [`policy ${one.metadata.name}`, { ...served, policies: [one] }, /^routes to 1/, /^$/, /^$/] as const),
]

const sightOf = (objects: Objects) =>
  ({
    service: service(),
    pods: [],
    units: [],
    slices: [],
    policies: [],
    machines: [],
    attempts: [],
    ...objects,
  }) as unknown as ServiceSnapshot

for (const [title, objects, verdict, because, next] of ROWS)
  test(title, () => {
    const found = explainService(sightOf(objects))
    assert.match(found.verdict, verdict)
    assert.match(found.because.join('\n'), because)
    assert.match(found.next.join('\n'), next)
  })

test('only ready endpoints without a NetworkPolicy are probed', () => {
  const tried = (policies: readonly object[]) => selectEndpointsToProbe(sightOf({ ...served, policies }))
  assert.equal(
    tried([]).map(({ address, port }) => `${address}:${port}`),
    ['10.244.1.2:8080'],
  )
  assert.equal(tried([policy('open', { ingress: [{}] })]), [])
})

test.run()
