/** No devices are allocated, so a pod that claims one must wait and report why. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DaemonSet, Machine, Pod } from '../../../crds/index.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('pods with resourceClaims')
const fleet = useWorkloadFleet(test, { machines: { m1: {} }, runsPods: false })

const SPEC = {
  resourceClaims: [{ name: 'gpu', resourceClaimName: 'gpu' }],
  containers: [{ name: 'app', image: 'app:1', resources: { claims: [{ name: 'gpu' }] } }],
}

/** Resolves when the scheduler has rejected a pod whose name starts with `prefix`. */
function waitForRejection(prefix: string): Promise<Pod> {
  const isRejected = ({ metadata, status }: Pod) =>
    metadata.name.startsWith(prefix) &&
    status?.conditions?.some(({ reason, message }) => reason === 'Unschedulable' && message?.includes('resourceClaims'))
  return until(async () => (await fleet.admin.list(Pod, NAMESPACE)).items.find(isRejected), { what: 'a rejection' })
}

test('such a pod is not scheduled, and "flotilla why" names the cause and the fix', async () => {
  await fleet.admin.create(Pod, { metadata: { name: 'transcode' }, spec: SPEC }, NAMESPACE)
  assert.is((await waitForRejection('transcode')).spec.nodeName, undefined)
  const { stdout } = await runCommand(['why', 'pod/transcode'], fleet)
  assert.match(stdout, 'cannot allocate the devices of spec.resourceClaims')
  assert.match(stdout, 'remove spec.resourceClaims')
})

test('a DaemonSet creates its pod, which reports the cause', async () => {
  const labels = { app: 'probe' }
  const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: SPEC } }
  await fleet.admin.create(DaemonSet, { metadata: { name: 'probe' }, spec }, NAMESPACE)
  await waitForRejection('probe-')
})

test('such a pod that is already bound stays when its machine changes', async () => {
  await fleet.admin.create(Pod, { metadata: { name: 'bound' }, spec: { ...SPEC, nodeName: 'm1' } }, NAMESPACE)
  await fleet.admin.patch(Machine, 'm1', { type: 'merge', body: { metadata: { labels: { zone: 'a' } } } })
  await fleet.admin.create(Pod, { metadata: { name: 'later' }, spec: SPEC }, NAMESPACE)
  await waitForRejection('later')
  const { metadata, spec } = await fleet.admin.get(Pod, 'bound', NAMESPACE)
  assert.equal([spec.nodeName, metadata.deletionTimestamp], ['m1', undefined])
})

test.run()
