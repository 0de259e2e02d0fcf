/** The control plane's paths that set DisruptionTarget. `lab/disruptions.test.ts` has those that need real machines. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Deployment, Pod, PodDisruptionBudget } from '../../../crds/kubernetes/index.ts'
import { PriorityClass } from '../../../crds/kubernetes/quota.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import type { ApiError } from '../../../lib/client/api-error.ts'
import { awaitsReplacement, REPLACEMENT_WAIT_MS } from '../../../lib/domain/workloads/replacement.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { createDisruptedJob } from '../../support/objects/disrupted-job.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('DisruptionTarget')
const fleet = useWorkloadFleet(test, { machines: { spare: { pool: 'spare' } } })
/** Long enough that the machines of earlier tests do not count as silent, which would suspend evictions. */
const LEASE_MS = 3_600_000
const containers = [{ name: 'c', image: 'app' }]
/** A machine has room for one such pod. */
const exclusiveContainers = [{ name: 'c', image: 'app', ports: [{ containerPort: 80, hostPort: 80 }] }]

function evict(name: string, deleteOptions: object = {}): Promise<unknown> {
  const body = { kind: 'Eviction', metadata: { name }, deleteOptions }
  return fleet.admin.post(Pod, name, { ...NAMESPACE, subresource: 'eviction', body })
}

/** The status and reason of a pod's DisruptionTarget condition. */
async function readDisruption(name: string): Promise<string | undefined> {
  const { status } = await fleet.admin.get(Pod, name, NAMESPACE)
  const condition = status?.conditions?.find(({ type }) => type === 'DisruptionTarget')
  return condition && `${condition.status} ${condition.reason ?? ''}`.trim()
}

async function run(...args: string[]): Promise<void> {
  const { code, stderr } = await runCommand([...args, '--timeout', '60s'], fleet)
  assert.is(code, 0, stderr)
}

async function preempt(machine: string): Promise<void> {
  await fleet.admin.create(PriorityClass, { metadata: { name: 'high' }, value: 100 })
  const spec = { containers: exclusiveContainers, priorityClassName: 'high', nodeSelector: { machine } }
  await fleet.admin.create(Pod, { metadata: { name: 'urgent' }, spec }, NAMESPACE)
}

function taint(machine: string): Promise<unknown> {
  const body = { spec: { taints: [{ key: 'broken', effect: 'NoExecute' }] } }
  return fleet.admin.patch(Machine, machine, { type: 'merge', body })
}

async function loseAndRecover(machine: string, pod: string): Promise<void> {
  await fleet.lose(machine)
  await until(() => readDisruption(pod), { what: `${pod} is marked`, timeoutMs: 30_000 })
  fleet.simulatedPods.silence()
}

async function deleteMachine(machine: string): Promise<void> {
  await fleet.admin.delete(Machine, machine)
  await fleet.lose(machine)
}

const PATHS: [name: string, reason: string, disrupt: (machine: string, pod: string) => Promise<unknown>][] = [
  ['eviction', 'EvictionByEvictionAPI', (_, pod) => evict(pod)],
  ['forced-eviction', 'EvictionByEvictionAPI', (_, pod) => evict(pod, { gracePeriodSeconds: 0 })],
  ['drain', 'EvictionByEvictionAPI', (machine) => run('drain', machine)],
  ['machine-removal', 'EvictionByEvictionAPI', (machine) => run('machine', 'remove', machine)],
  ['preemption', 'PreemptionByScheduler', preempt],
  ['taint', 'DeletionByTaintManager', taint],
  ['lost-machine', 'DeletionByTaintManager', loseAndRecover],
  ['deleted-machine', 'DeletionByPodGC', deleteMachine],
]

for (const [name, reason, disrupt] of PATHS)
  test(`${name}: the pod is marked with ${reason}, and its Job continues`, async () => {
    for (const machine of [`${name}-1`, `${name}-2`])
      await registerSimulatedMachine(fleet.admin, machine, { pool: name, machine }, LEASE_MS)
    const job = await createDisruptedJob(fleet.admin, name, {
      containers: exclusiveContainers,
      nodeSelector: { pool: name },
    })
    const pod = await job.runningPod()
    await disrupt(pod.spec.nodeName ?? '', pod.metadata.name)
    await job.assertReplaced(pod, reason)
  })

async function startPod(name: string): Promise<void> {
  const metadata = { name, labels: { app: name }, finalizers: ['example.com/keep'] }
  await fleet.admin.create(Pod, { metadata, spec: { containers, nodeName: 'spare' } }, NAMESPACE)
  const isRunning = async () => (await fleet.admin.get(Pod, name, NAMESPACE)).status?.phase === 'Running'
  await until(isRunning, { what: `${name} runs` })
}

function patchStatus(name: string, status: object): Promise<unknown> {
  return fleet.admin.patch(Pod, name, { ...NAMESPACE, type: 'merge', subresource: 'status', body: { status } })
}

test('a dry run, a refused eviction and a plain deletion do not mark the pod', async () => {
  await startPod('kept')
  await evict('kept', { dryRun: ['All'] })
  assert.is(await evict('kept', { preconditions: { uid: 'other' } }).catch(({ code }: ApiError) => code), 409)
  const spec = { minAvailable: 1, selector: { matchLabels: { app: 'kept' } } }
  await fleet.admin.create(PodDisruptionBudget, { metadata: { name: 'kept' }, spec }, NAMESPACE)
  assert.is(await evict('kept').catch(({ code }: ApiError) => code), 429)
  await fleet.admin.delete(Pod, 'kept', NAMESPACE)
  assert.is(await readDisruption('kept'), undefined)
})

test('an eviction does not excuse a pod that has already failed', async () => {
  await startPod('failed')
  await patchStatus('failed', { phase: 'Failed' })
  await evict('failed')
  assert.is(await readDisruption('failed'), undefined)
})

test('the condition is cleared after two minutes without a deletion, unless the agent set it', async () => {
  const mark = async (name: string, reason: string, ageMs: number) => {
    await startPod(name)
    const lastTransitionTime = new Date(Date.now() - ageMs).toISOString()
    await patchStatus(name, { conditions: [{ type: 'DisruptionTarget', status: 'True', reason, lastTransitionTime }] })
  }
  await mark('recent', 'DeletionByTaintManager', 0)
  await mark('pressure', 'TerminationByKubelet', 600_000)
  await mark('stale', 'DeletionByTaintManager', 118_500)
  await until(async () => (await readDisruption('stale')) === 'False', { what: 'a cleared condition' })
  assert.is(await readDisruption('recent'), 'True DeletionByTaintManager')
  assert.is(await readDisruption('pressure'), 'True TerminationByKubelet')
})

async function listReplicas(app: string): Promise<readonly Pod[]> {
  return (await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: `app=${app}` })).items
}

/** Starts a Deployment in a pool of new machines, and returns its only pod. Later pods never become ready. */
async function startSingle(app: string, machineCount: number): Promise<{ name: string; machine: string }> {
  for (let at = 0; at < machineCount; at++)
    await registerSimulatedMachine(fleet.admin, `${app}-${at}`, { pool: app }, LEASE_MS)
  fleet.simulatedPods.hold(() => false)
  const template = { metadata: { labels: { app } }, spec: { containers, nodeSelector: { pool: app } } }
  const spec = { selector: { matchLabels: { app } }, template }
  await fleet.admin.create(Deployment, { metadata: { name: app }, spec }, NAMESPACE)
  const findRunning = async () => (await listReplicas(app)).find(({ status }) => status?.phase === 'Running')
  const pod = await until(findRunning, { what: `${app} runs` })
  fleet.simulatedPods.hold(() => true)
  return { name: pod.metadata.name, machine: pod.spec.nodeName ?? '' }
}

function setCordon(machine: string, unschedulable: boolean): Promise<unknown> {
  return fleet.admin.patch(Machine, machine, { type: 'merge', body: { spec: { unschedulable } } })
}

async function isKept(app: string, name: string): Promise<boolean> {
  return (await listReplicas(app)).some(({ metadata }) => metadata.name === name && !metadata.deletionTimestamp)
}

const awaitDeletion = (app: string, name: string) =>
  until(async () => !(await isKept(app, name)), { what: `${name} is deleted`, timeoutMs: 30_000 })

test('an eviction from a cordoned machine waits for the replacement, but not forever', async () => {
  const { name, machine } = await startSingle('solo', 2)
  const spec = { maxUnavailable: 1, selector: { matchLabels: { app: 'solo' } } }
  await fleet.admin.create(PodDisruptionBudget, { metadata: { name: 'solo' }, spec }, NAMESPACE)
  await setCordon(machine, true)
  await evict(name, { dryRun: ['All'] })
  assert.is(await readDisruption(name), undefined)

  await evict(name)
  await evict(name)
  await until(async () => (await listReplicas('solo')).length === 2, { what: 'a replacement' })
  assert.ok(await isKept('solo', name))

  await setCordon(machine, false)
  const { status } = await fleet.admin.get(Pod, name, NAMESPACE)
  const lastTransitionTime = new Date(Date.now() - 58_000).toISOString()
  await patchStatus(name, { conditions: status?.conditions?.map((each) => ({ ...each, lastTransitionTime })) })
  await awaitDeletion('solo', name)
})

test('such an eviction does not wait for a replacement that fits nowhere', async () => {
  const { name, machine } = await startSingle('alone', 1)
  await setCordon(machine, true)
  // The condition's time is rounded down to a second.
  const earliestDeadlineMs = Date.now() + REPLACEMENT_WAIT_MS - 1_000
  await evict(name)
  await awaitDeletion('alone', name)
  assert.ok(Date.now() < earliestDeadlineMs, 'only the deadline deleted the pod')
})

for (const [app, isCordoned, deleteOptions] of [
  ['uncordoned', false, {}],
  ['hurried', true, { gracePeriodSeconds: 5 }],
] as const)
  test(`the ${app} eviction of a single replica deletes it at once`, async () => {
    const { name, machine } = await startSingle(app, 2)
    await setCordon(machine, isCordoned)
    await evict(name, deleteOptions)
    assert.not.ok(await isKept(app, name))
  })

test('a reboot on the host starts the replacement on another machine', async () => {
  const { name, machine } = await startSingle('rebooted', 2)
  const body = { status: { update: { phase: 'Rebooting' } } }
  await fleet.admin.patch(Machine, machine, { type: 'merge', subresource: 'status', body })
  const findReplacement = async () =>
    (await listReplicas('rebooted')).find((pod) => pod.metadata.name !== name && pod.spec.nodeName)
  assert.is.not((await until(findReplacement, { what: 'a replacement' })).spec.nodeName, machine)
  assert.ok(awaitsReplacement(await fleet.admin.get(Pod, name, NAMESPACE)))
})

test.run()
