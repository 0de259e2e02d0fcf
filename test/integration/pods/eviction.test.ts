// deadline: 240 s
/** Eviction on a real Docker whose disk is a small tmpfs. The agent checks every 10 s, so this takes about a minute. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { openPressureMonitor, type PressureMonitor } from '../../../node-agent/pods/pressure/monitor.ts'
import { type SmallDisk, smallTmpfs } from '../../support/disks/small-disk.ts'
import { createFakeClock } from '../../support/fakes/fake-clock.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { copyOn } from '../../support/objects/running-objects.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('eviction', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const NAMESPACE = { namespace: 'default' }
const STAYS = 'trap "exit 0" TERM; sleep 1000 & wait'
const clock = createFakeClock()
let disk: SmallDisk
let machine: PodMachine
let pressure: PressureMonitor

test.before(async () => {
  disk = await smallTmpfs(256)
  pressure = await openPressureMonitor({ dataDir: disk.directory, evictionHard: 'nodefs.available<100Mi', clock })
  const places = { dataRoot: join(disk.directory, 'docker'), agentDir: join(disk.directory, 'agent') }
  machine = await startPodMachine({ network: 'shared', pressure, ...places })
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
  await disk?.[Symbol.asyncDispose]()
})

const writing = (mebibytes: number, file: string) => `head -c ${mebibytes * 2 ** 20} /dev/zero > ${file}; ${STAYS}`
const storage = (list: 'limits' | 'requests', amount: string) => ({
  resources: { [list]: { 'ephemeral-storage': amount } },
})
const volumes = [{ name: 'v', emptyDir: {} }]
const volumeMounts = [{ name: 'v', mountPath: '/v' }]

async function evicted(name: string): Promise<NonNullable<Pod['status']>> {
  const failed = async () => {
    const { status } = await machine.admin.get(Pod, name, NAMESPACE)
    return status?.phase === 'Failed' ? status : undefined
  }
  const status = await until(failed, { what: `${name} is evicted`, timeoutMs: 90_000 })
  assert.is(status.reason, 'Evicted')
  return status
}

test("the writable layer and the logs count against a container's limit, emptyDirs against the pod's", async () => {
  const limit = storage('limits', '1Mi')
  await machine.createPod('within', { containers: [shell(writing(2, '/big'), storage('limits', '20Mi'))] })
  await machine.createPod('layer', { containers: [shell(writing(2, '/big'), limit)] })
  await machine.createPod('logs', { containers: [shell(`seq 30000; ${STAYS}`, limit)] })
  await machine.createPod('volume', { volumes, containers: [shell(writing(2, '/v/big'), { ...limit, volumeMounts })] })
  for (const name of ['layer', 'logs'])
    assert.is((await evicted(name)).message, 'Container c exceeded its local ephemeral storage limit "1Mi".')
  assert.match((await evicted('volume')).message ?? '', /^Pod ephemeral local storage usage exceeds/)
  assert.ok(isReady(await machine.waitForPod('within', isReady)))
})

test('disk pressure evicts the pod furthest over its request, frees its space, and blocks new pods', async () => {
  await machine.createPod('small', { containers: [shell(writing(1, '/big'))] })
  await machine.createPod('requested', { containers: [shell(writing(60, '/big'), storage('requests', '70Mi'))] })
  await machine.createPod('critical', {
    priorityClassName: 'system-node-critical',
    containers: [shell(writing(60, '/big'))],
  })
  for (const name of ['small', 'requested', 'critical']) await machine.waitForPod(name, isReady)
  await machine.createPod('greedy', { volumes, containers: [shell(writing(50, '/v/big'), { volumeMounts })] })
  const { message, conditions } = await evicted('greedy')
  assert.match(message ?? '', /^The node was low on resource: ephemeral-storage\. Threshold quantity: 100Mi/)
  assert.is(conditions?.find(({ type }) => type === 'DisruptionTarget')?.reason, 'TerminationByKubelet')
  await machine.createPod('late', { containers: [shell(STAYS)] })
  await machine.waitForPod('late', ({ status }) =>
    status?.containerStatuses?.[0]?.state?.waiting?.message?.includes('DiskPressure'),
  )
  await until(async () => (await pressure.measure()).length === 0, { what: 'the space is freed', timeoutMs: 60_000 })
  await clock.advance(60_000)
  await pressure.measure()
  for (const name of ['late', 'small', 'requested', 'critical']) await machine.waitForPod(name, isReady)
})

test('the full disk of a local volume is a warning while its data is in use, and evicts nothing', async () => {
  await using local = await smallTmpfs(4)
  const report = { state: 'Present' as const, paths: [local.directory] }
  const observe = async (role: 'Current' | 'Kept') => {
    const listCopies = () => [copyOn('m1', 'pvc/default/data', { role, report })]
    const evictionHard = 'memory.available<0,nodefs.available<1Mi,imagefs.available<1Mi'
    const monitor = await openPressureMonitor({ dataDir: tempDir(), evictionHard, listCopies })
    return { isWarned: monitor.diskWarning()?.message.includes(local.directory) ?? false, pressures: monitor.active() }
  }
  assert.not((await observe('Current')).isWarned)
  local.fill()
  assert.equal(await observe('Current'), { isWarned: true, pressures: [] })
  assert.not((await observe('Kept')).isWarned)
})

test.run()
