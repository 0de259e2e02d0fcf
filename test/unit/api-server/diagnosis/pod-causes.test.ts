/** Init containers, sidecars, NetworkPolicies and local volumes in the diagnosis of a pod. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { IMAGE_HEALTH_CHECK } from '../../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { copyOn } from '../../../support/objects/running-objects.ts'
import { manifest } from '../../../support/objects/workload-objects.ts'
import {
  ago,
  assessFirst,
  CRASHING,
  type HealthCase,
  LOST,
  machine,
  pod,
  running,
  stored,
  testCases,
  waiting,
} from './fixtures.ts'

const test = suite('pod causes')

function extend(object: ApiObject, spec: object, status: object = {}): ApiObject {
  return {
    ...object,
    spec: { ...(object.spec as object), ...spec },
    status: { ...(object.status as object), ...status },
  }
}

const SIDECAR = { restartPolicy: 'Always' }
const exited = (exitCode: number) => ({ state: { terminated: { exitCode, reason: exitCode ? 'Error' : 'Completed' } } })
function withInit(status: object, spec: object = {}, app: object = waiting('PodInitializing')): ApiObject {
  const initContainerStatuses = [{ name: 'first', ready: false, restartCount: 0, ...status }]
  return extend(pod(app, { seconds: 700 }), { initContainers: [{ name: 'first', ...spec }] }, { initContainerStatuses })
}
const initialized = (object: ApiObject) =>
  extend(
    object,
    {},
    { conditions: [{ type: 'Initialized', status: 'True', lastTransitionTime: running(5).state.running.startedAt }] },
  )

const policy = (egress?: object[], podSelector = {}) =>
  stored(
    manifest('networking.k8s.io/v1', 'NetworkPolicy', 'wall', {
      spec: { podSelector, policyTypes: ['Egress'], egress },
    }),
    {},
  )
const OWN_DNS = extend(pod(CRASHING), { dnsPolicy: 'None', dnsConfig: { nameservers: ['192.0.2.53'] } })
const UDP_53 = { ports: [{ port: 53, protocol: 'UDP' }] }

const imageChecked = (seconds: number) =>
  pod(running(seconds), { seconds, metadata: { annotations: { [IMAGE_HEALTH_CHECK]: '{}' } } })
function unhealthy(secondsAgo: number): ApiObject {
  const event = { type: 'Warning', reason: 'Unhealthy', message: 'no answer', lastTimestamp: ago(secondsAgo) }
  return { ...stored(manifest('v1', 'Event', 'e', {}), {}), ...event, involvedObject: { uid: 'Pod/p' } } as ApiObject
}

// biome-ignore format: a table
const CASES: readonly HealthCase[] = [
  ['a waiting init container', 'progressing', [withInit(running(35))], /init container first has been running.*log\?container=first.*logs p -n default -c first/s],
  ['an init container that an older agent reports as ready', 'NotStarted', [withInit({ ...running(700), ready: true })], /init container first has not finished\n.*container=first/],
  ['a crashing init container', 'CrashLoopBackOff', [withInit(CRASHING)], /init container first exited with code 1/],
  ['an init container without its image', 'ImagePullBackOff', [withInit(waiting('ImagePullBackOff'))], /init container first: /],
  ['a slow init container that has just finished', 'progressing', [initialized(withInit({ ...CRASHING, ...exited(0) }, {}, waiting('ContainerCreating')))]],
  ['a sidecar within its startup probe', 'progressing', [withInit({ ...running(20), started: false }, { ...SIDECAR, startupProbe: {} })], /sidecar container first .*startup probe/],
  ['a sidecar that never starts', 'NotReady', [withInit({ ...running(200), started: false }, { ...SIDECAR, startupProbe: {} })], /sidecar container first is not ready/],
  ['an unready sidecar of a ready container', 'NotReady', [withInit(running(200), SIDECAR, { ...running(200), ready: true })], /sidecar container first is not ready/],
  ["a container within its image's start period", 'progressing', [imageChecked(200), unhealthy(300)]],
  ["a container that fails its image's health check", 'NotReady', [imageChecked(200), unhealthy(10)], /not ready: no answer/],
  ['a container that has been unready for longer than Events last', 'NotReady', [imageChecked(4_000)]],
  ['a crashing sidecar', 'CrashLoopBackOff', [withInit(CRASHING, SIDECAR, { ...running(200), ready: true })], /sidecar container first exited/],
  ['a failed pod whose sidecar was killed', 'Error', [extend(withInit(exited(137), SIDECAR, exited(3)), {}, { phase: 'Failed' })], /container app exited with code 3\n/],
  ['a policy that denies all egress', 'CrashLoopBackOff', [pod(CRASHING), policy()], /restarts\); NetworkPolicy wall denies all its outgoing traffic/],
  ['a policy that blocks the name server', 'CrashLoopBackOff', [OWN_DNS, policy([{ ports: [{ port: 443 }] }])], /wall blocks its DNS queries to 192.0.2.53.*port 53/s],
  ['a policy that allows DNS only inside the fleet', 'CrashLoopBackOff', [OWN_DNS, policy([{ ...UDP_53, to: [{ namespaceSelector: {} }] }])], /blocks its DNS/],
  ['a policy that allows the name server', 'CrashLoopBackOff', [OWN_DNS, policy([{ ...UDP_53, to: [{ ipBlock: { cidr: '192.0.2.0/24' } }] }])], /wall restricts its/],
  ['a policy that blocks the name servers of the machine', 'CrashLoopBackOff', [extend(pod(CRASHING), { dnsPolicy: 'Default' }), policy()], /blocks its DNS/],
  ['a policy behind a waiting init container', 'progressing', [withInit(running(35)), policy()], /NetworkPolicy wall/],
]

testCases(test, CASES)

test('a NetworkPolicy is named only if it selects a failing pod and the reader may list it', async () => {
  const results = [
    await assessFirst([pod(CRASHING), policy()], ['NetworkPolicy']),
    await assessFirst([pod(CRASHING), policy([], { matchLabels: { app: 'other' } })]),
    await assessFirst([pod(running(600), { isReady: true }), policy()]),
    await assessFirst([pod(waiting('ImagePullBackOff')), policy()]),
  ]
  for (const { text } of results) assert.not.match(text, 'wall')
})

test('the advice to delete a machine names the claims whose only copy it stores', async () => {
  const copy = copyOn('m1', 'pvc/shop/orders', { state: 'Unreachable' })
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'db', controller: true }]
  const objects = [pod(running(600), { metadata: { ownerReferences } }), machine(LOST), copy]
  assert.match(
    (await assessFirst(objects)).text,
    /machine remove m1.*\n {2}warning: m1 stores the only copy of claim shop\/orders/,
  )
  assert.match((await assessFirst(objects.slice(1))).text, 'shop/orders')
  const { text } = await assessFirst(objects, ['DataCopy'])
  assert.match(text, 'which you may not list')
  assert.not.match(text, 'orders')
})

test.run()
