// extended, deadline: 150 s
/** A machine that is paused for longer than its lease runs the only replica of a Service. */
import * as assert from 'uvu/assert'
import { Pod, Service } from '../../crds/index.ts'
import { isPodAvailable } from '../../lib/domain/workloads/pod-state.ts'
import { startServiceClient } from '../support/availability/service-client.ts'
import {
  buildPodServers,
  buildService,
  installPrograms,
  type Shell,
  setStalled,
  toManifest,
} from '../support/availability/workloads.ts'
import { type LabFaults, labFaults } from '../support/lab/lab-faults.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('a short pause', { needs: ['lab', 'nftables', 'docker', 'kubectl'] })
const IN_DEFAULT = { namespace: 'default' }
const WAIT = { timeoutMs: 90_000 }
let fleet: LabFleet
let faults: LabFaults

test.before(async () => {
  fleet = await startLabFleet(2)
  faults = labFaults(fleet.product)
})
test.after(async () => {
  await faults?.restore()
  await fleet?.[Symbol.asyncDispose]()
})

function shellOf(machine: string): Shell {
  return (script) => faults.inside(machine, script)
}

async function listPods(): Promise<readonly Pod[]> {
  return (await fleet.product.admin.list(Pod, IN_DEFAULT)).items
}

function untilPodOn(machine: string, what: string, matches: (pod: Pod) => boolean): Promise<Pod> {
  const find = async () => (await listPods()).find((pod) => pod.spec.nodeName === machine && matches(pod))
  return until(find, { what, ...WAIT })
}

test('the pod serves from the return of its machine until its replacement is ready', async () => {
  for (const machine of fleet.machines) await installPrograms(shellOf(machine))
  await fleet.label('m1', 'role=source')
  const objects = [buildService('web'), buildPodServers({ name: 'web', spec: { replicas: 1 } })]
  await fleet.kubectl.given(toManifest(objects), 'apply', '-f', '-')
  await untilPodOn('m1', 'the pod is ready', isPodAvailable)
  const { clusterIP = '' } = (await fleet.product.admin.get(Service, 'web', IN_DEFAULT)).spec
  await fleet.label('m2', 'role=source')
  await setStalled(shellOf('m2'), true)

  await faults.freeze('m1')
  await untilPodOn('m2', 'the replacement runs', ({ status }) => status?.phase === 'Running')
  await faults.thaw('m1')

  await using client = await startServiceClient(shellOf('m2'), { web: clusterIP })
  await client.assertNoFailure()
  assert.is((await client.responses('web')).size, 1)

  await setStalled(shellOf('m2'), false)
  await client.during(until(async () => (await listPods()).length === 1, { what: 'the old pod is gone', ...WAIT }))
  await client.assertNoFailure()
  assert.is((await client.responses('web')).size, 2)
  await untilPodOn('m2', 'the replacement remains', isPodAvailable)
})

test.run()
