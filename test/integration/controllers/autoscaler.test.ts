// deadline: 120 s
/** The autoscaler with a real agent, whose units are measured from their processes. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { INACTIVE } from '../../../crds/keys/server.ts'
import { HorizontalPodAutoscaler } from '../../../crds/kubernetes/autoscaling.ts'
import { UnitMetrics } from '../../../crds/machine/resource-metrics.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { until } from '../../support/until.ts'

const test = suite('autoscaling of units')
const SLOW = { timeoutMs: 20_000 }
let fleet: ControlPlane

test.before(async () => {
  fleet = await startControlPlane()
  await fleet.startMachine('m1')
})
test.after(() => fleet[Symbol.asyncDispose]())

async function createSet(name: string, replicas: number) {
  const spec = { content: '[Service]\nExecStart=/bin/sleep infinity\n', replicas }
  await fleet.admin.create(Unit, { metadata: { name: `${name}@.service` }, spec })
  const measured = async () =>
    (await fleet.admin.list(UnitMetrics)).items.filter(({ metadata }) => metadata.name.startsWith(name))
  await until(async () => (await measured()).length === replicas, { what: 'metrics of the instances', ...SLOW })
}

function autoscale(name: string, averageValue: string, metadata = {}) {
  return fleet.admin.create(HorizontalPodAutoscaler, {
    metadata: { name, namespace: 'default', ...metadata },
    spec: {
      scaleTargetRef: { apiVersion: Unit.apiVersion, kind: 'Unit', name: `${name}@.service` },
      maxReplicas: 3,
      metrics: [{ type: 'Resource', resource: { name: 'memory', target: { type: 'AverageValue', averageValue } } }],
      behavior: { scaleDown: { stabilizationWindowSeconds: 0 } },
    },
  })
}

const replicasOf = async (name: string) => (await fleet.admin.get(Unit, `${name}@.service`)).spec.replicas
const scaledTo = (name: string, count: number) =>
  until(async () => (await replicasOf(name)) === count, { what: `${count} replicas`, ...SLOW })
const conditionWith = (name: string, reason: string, namespace = 'default') =>
  until(
    async () =>
      (await fleet.admin.get(HorizontalPodAutoscaler, name, { namespace })).status?.conditions?.find(
        (each) => each.reason === reason,
      ),
    { what: `the reason ${reason}`, ...SLOW },
  )

test('a Unit above its target grows to maxReplicas', async () => {
  await createSet('busy', 1)
  await autoscale('busy', '1Ki')
  await scaledTo('busy', 3)
  await conditionWith('busy', 'TooManyReplicas')
})

test('an inactive autoscaler acts only once it is activated', async () => {
  await createSet('idle', 2)
  await autoscale('idle', '1Gi', { annotations: { [INACTIVE]: 'true' } })
  await conditionWith('idle', 'Inactive')
  assert.is(await replicasOf('idle'), 2)
  const body = { metadata: { annotations: { [INACTIVE]: null } } }
  await fleet.admin.patch(HorizontalPodAutoscaler, 'idle', { namespace: 'default', type: 'merge', body })
  await scaledTo('idle', 1)
})

test('an autoscaler outside default cannot scale a Unit', async () => {
  await createSet('shared', 1)
  await autoscale('shared', '1Ki', { namespace: 'kube-system' })
  assert.match(
    (await conditionWith('shared', 'FailedGetScale', 'kube-system')).message ?? '',
    'must be in the namespace "default"',
  )
  assert.is(await replicasOf('shared'), 1)
})

test('a missing target is reported', async () => {
  await autoscale('absent', '1Ki')
  assert.match((await conditionWith('absent', 'FailedGetScale')).message ?? '', 'not found')
})

test.run()
