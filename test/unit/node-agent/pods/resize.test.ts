/** Which resizes a machine accepts, and their effects on containers and volumes. */

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../../crds/keys/containers.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import type { EngineContainer } from '../../../../node-agent/pods/engine.ts'
import { emptyObservedPod } from '../../../../node-agent/pods/observed-pod.ts'
import { allocatePods, type MachineRoom } from '../../../../node-agent/pods/resize/allocation.ts'
import { wasStoppedForResize } from '../../../../node-agent/pods/resize/plan.ts'
import { appliedSize, updateSettings } from '../../../../node-agent/pods/sandbox/resources.ts'
import { memoryMount } from '../../../../node-agent/pods/volumes/in-memory.ts'

const test = suite('pods: resize')

function pod(uid: string, cpu: string | number, spec: object = {}): Pod {
  const resizePolicy = [{ resourceName: 'cpu', restartPolicy: 'RestartContainer' }]
  const containers = [{ name: 'c', resources: { requests: { cpu } }, resizePolicy }]
  return { metadata: { name: uid, uid }, spec: { containers, ...spec } } as unknown as Pod
}

const unit = (cpu: string, desiredState: string) =>
  ({ spec: { desiredState, resources: { requests: { cpu } } } }) as unknown as Unit

/** Each pod's allocated CPU, and the reason if its resize is pending. */
function allocate(before: readonly Pod[], desired: readonly Pod[], room: Partial<MachineRoom> = {}): string[] {
  const checkpoints = new Map(before.map((one) => [one.metadata.name, one]))
  const pods = allocatePods(desired, checkpoints, () => ({ allocatable: { cpu: '4' }, units: [], ...room }), 1)
  return pods.map(({ spec, pendingResize }) =>
    `${spec.containers[0]?.resources?.requests?.cpu} ${pendingResize?.reason ?? ''}`.trim(),
  )
}

test('a resize competes with the other pods and with the active units', () => {
  const [before, desired] = [
    [pod('a', 1), pod('b', 1)],
    [pod('a', 3), pod('b', 1)],
  ]
  assert.equal(allocate(before, desired, { units: [unit('1', 'inactive')] }), ['3', '1'])
  assert.equal(allocate(before, desired, { units: [unit('1m', 'launched')] }), ['1 Deferred', '1'])
  assert.equal(allocate(before, desired, { units: undefined }), ['1 Deferred', '1'])
  assert.equal(allocate(before, [pod('a', 4), { ...pod('b', 1), status: { phase: 'Succeeded' } }]), ['4', '1'])
})

test('shrinking comes first and always fits; then the higher priority wins', () => {
  assert.equal(allocate([pod('a', 1), pod('b', 3)], [pod('a', 3), pod('b', 1)]), ['3', '1'])
  assert.equal(allocate([pod('a', 9)], [pod('a', 8)]), ['8'])
  assert.equal(allocate([pod('a', 1), pod('b', 1)], [pod('a', 3), pod('b', 3, { priority: 5 })]), ['1 Deferred', '3'])
})

test('another spelling of a quantity is not a resize', () => {
  const room = () => ({ allocatable: {}, units: [] })
  const [allocated] = allocatePods([pod('a', '500m')], new Map([['a', pod('a', 0.5)]]), room, 1)
  assert.is(allocated?.resized, undefined)
})

test('a container of version 0.1.0 keeps its kind of CPU limit', () => {
  const size = { cpuShares: 512, cpuQuotaUs: 50_000, memoryBytes: 0 }
  const settings = updateSettings(size, { NanoCpus: 1e8 })
  assert.equal(settings, { CpuShares: 512, NanoCpus: 5e8 })
  assert.equal(appliedSize(settings), size)
})

test('only the run that a resize ended is attributed to it, also after a later resize', () => {
  const run = (resizedAtMs: number, finishedAtMs: number) =>
    ({
      state: 'exited',
      finishedAt: new Date(finishedAtMs).toISOString(),
      labels: { [LABEL.container]: 'c', [LABEL.resizedAt]: String(resizedAtMs) },
    }) as unknown as EngineContainer
  /** Newest first. */
  const attribute = (restartAtMs: number, ...runs: EngineContainer[]) => {
    const resized = { generation: 2, containers: [{ name: 'c', restartAtMs }] }
    const observed = { ...emptyObservedPod('a'), containers: new Map([['c', runs]]) }
    return runs.map((one) => wasStoppedForResize({ pod: { ...pod('a', 1), resized }, observed, nowMs: 0 }, one))
  }
  assert.equal(attribute(100, run(0, 110), run(0, 50)), [true, false])
  assert.equal(attribute(100, run(100, 150), run(0, 110)), [false, true])
  assert.equal(attribute(100, run(100, 150), run(0, 90)), [false, false])
  assert.equal(attribute(200, run(100, 210), run(0, 110)), [true, true])
})

test("an in-memory emptyDir defaults to the pod's memory limit, but not to one that can be resized", () => {
  const optionsOf = (spec: object, emptyDir: object = {}) =>
    memoryMount(pod('a', 1, spec), { name: 'v', emptyDir }, '/v').VolumeOptions?.DriverConfig?.Options.o
  const resources = { limits: { memory: '2Ki' } }
  assert.is(optionsOf({ resources }), 'mode=0777,size=2048')
  assert.is(optionsOf({ resources }, { sizeLimit: '1Ki' }), 'mode=0777,size=1024')
  assert.is(optionsOf({ containers: [{ name: 'c', resources }] }), 'mode=0777')
})

test.run()
