// deadline: 120 s
/** The results of `up`, `run`, `start` and `down` when their wait for the containers does not end normally. */

import * as assert from 'uvu/assert'
import { EXITED_CONDITION } from '../../../crds/keys/workloads.ts'
import { Deployment, Pod } from '../../../crds/kubernetes/index.ts'
import { type CommandResult, runCommand, startCommand } from '../../support/clients/cli.ts'
import { writeProject } from '../../support/compose/compose.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { openBreakableEndpoint } from '../cli/breakable-endpoint.ts'
import { useWorkloadFleet } from '../workloads/fleet.ts'
import { isPodOf } from './deployed-project.ts'

const test = suiteOf('the waits of the Compose commands', { needs: ['compose'] })
const fleet = useWorkloadFleet(test, { machines: { m1: {}, m2: {} } })

function up(name: string, keys: object, ...flags: string[]): Promise<CommandResult> {
  const services = { web: { image: 'busybox:1', pull_policy: 'never', restart: 'always', ...keys } }
  const directory = writeProject(name, { 'compose.yaml': JSON.stringify({ services }) })
  return runCommand(['compose', '--project-directory', directory, 'up', ...flags], fleet)
}

test('up announces no success if a container does not start', async () => {
  fleet.simulatedPods.hold(isPodOf('held', 'web'))
  const { stderr } = await up('held', {}, '-d', '--wait-timeout', '3')
  assert.match(stderr, 'service web did not start', stderr)
  assert.not.match(stderr, 'the project was applied')
})

test('up --wait fails if the service is deleted, even without a timeout', async () => {
  fleet.simulatedPods.hold(isPodOf('deleted', 'web'))
  const result = up('deleted', {}, '--wait', '--wait-timeout', '0')
  const scope = { namespace: 'deleted' }
  await until(async () => (await fleet.admin.list(Pod, scope)).items[0], { what: 'the pod', timeoutMs: 30_000 })
  await fleet.admin.delete(Deployment, 'web', scope)
  const { code, stderr } = await result
  assert.is(code, 1, stderr)
  assert.match(stderr, 'service web was deleted')
})

test('up --wait of an unchanged service that has just started notices its crash', async () => {
  const started = await up('repeated', {}, '--wait', '--min-ready', '0')
  assert.is(started.code, 0, started.stderr)
  let hasEnded = false
  const result = up('repeated', {}, '--wait', '--min-ready', '60s', '--wait-timeout', '5').finally(() => {
    hasEnded = true
  })
  const scope = { namespace: 'repeated', type: 'merge', subresource: 'status' } as const
  const [pod] = (await fleet.admin.list(Pod, scope)).items
  // Between its crashes the pod is ready, and only its last state shows them.
  let restartCount = 0
  const crash = async (): Promise<boolean> => {
    const lastState = { terminated: { exitCode: 3, reason: 'Error' } }
    const container = { name: 'web', image: 'busybox:1', imageID: '', ready: true, state: { running: {} }, lastState }
    const body = { status: { containerStatuses: [{ ...container, restartCount: ++restartCount }] } }
    await fleet.admin.patch(Pod, pod?.metadata.name ?? '', { ...scope, body })
    return hasEnded
  }
  await until(crash, { what: 'the command exits', timeoutMs: 60_000 })
  const { code, stderr } = await result
  assert.is(code, 1, stderr)
  assert.match(stderr, 'did not stay up before the timeout: it last exited with code 3')
  assert.is((await runCommand(['compose', '-p', 'repeated', 'down'], fleet)).code, 0)
})

test('run keeps waiting for its container during an outage of the server', async () => {
  const services = { tool: { image: 'busybox:1', pull_policy: 'never' } }
  const directory = writeProject('outage', { 'compose.yaml': JSON.stringify({ services }) })
  const endpoint = await openBreakableEndpoint(fleet.kubeconfig)
  const scope = { namespace: 'outage' }
  fleet.simulatedPods.hold(({ metadata }) => metadata.namespace === scope.namespace)
  const run = startCommand(['compose', '--project-directory', directory, 'run', '-d', 'tool'], endpoint)
  try {
    const findPod = async (): Promise<Pod | undefined> => (await fleet.admin.list(Pod, scope)).items[0]
    const { metadata } = await until(findPod, { what: 'the pod exists', timeoutMs: 30_000 })
    const reportState = async (state: object): Promise<void> => {
      const container = { name: 'tool', image: 'busybox:1', imageID: '', ready: false, restartCount: 0, state }
      const body = { status: { containerStatuses: [container] } }
      await fleet.admin.patch(Pod, metadata.name, { ...scope, subresource: 'status', type: 'merge', body })
    }
    await reportState({ waiting: { reason: 'ContainerCreating', message: 'mounting its volumes' } })
    await run.waitForOutput(/waiting for the container to start: mounting its volumes/, { timeoutMs: 15_000 })
    endpoint.refuse(true)
    await run.waitForOutput(/\(retrying\)/, { timeoutMs: 15_000 })
    await reportState({ running: { startedAt: new Date().toISOString() } })
    endpoint.refuse(false)
    const { code, stderr } = await run.ended
    assert.is(code, 0, stderr)
  } finally {
    await endpoint.close()
  }
  assert.is((await runCommand(['compose', '-p', 'outage', 'down'], fleet)).code, 0)
})

test('start --wait fails like up --wait if a service with a health check exits with 0', async () => {
  const compose = (...words: string[]) => runCommand(['compose', '-p', 'exits', ...words], fleet)
  const deployed = await up('exits', { restart: undefined, healthcheck: { test: 'true' } }, '--wait', '--min-ready=0')
  assert.is(deployed.code, 0, deployed.stderr)
  assert.is((await compose('stop')).code, 0)
  fleet.simulatedPods.hold(isPodOf('exits', 'web'))
  const started = compose('start', '--wait')
  const findPod = async () =>
    (await fleet.admin.list(Pod, { namespace: 'exits' })).items.find(({ spec }) => spec.nodeName)
  const { metadata } = await until(findPod, { what: 'the new pod', timeoutMs: 30_000 })
  const state = { terminated: { exitCode: 0, reason: 'Completed' } }
  const status = {
    phase: 'Succeeded',
    conditions: [{ type: EXITED_CONDITION, status: 'True' }],
    containerStatuses: [{ name: 'web', image: 'busybox:1', imageID: '', ready: false, restartCount: 0, state }],
  }
  await fleet.admin.patch(Pod, metadata.name, {
    namespace: 'exits',
    type: 'merge',
    subresource: 'status',
    body: { status },
  })
  const { code, stderr } = await started
  assert.is(code, 1, stderr)
  assert.match(stderr, 'service web did not become healthy: Exited (0)')
  assert.is((await compose('down')).code, 0)
})

test('down stops waiting when the machine is found lost, and fails only for a writer', async () => {
  assert.is((await runCommand(['cordon', 'm2'], fleet)).code, 0)
  for (const [name, keys] of Object.entries({ stateless: {}, writer: { volumes: ['/srv/data:/data'] } })) {
    const { code, stderr } = await up(name, keys, '--wait', '--min-ready', '0')
    assert.is(code, 0, stderr)
  }
  fleet.simulatedPods.silence('m1')
  const down = (name: string): Promise<CommandResult> => runCommand(['compose', '-p', name, 'down'], fleet)
  const results = Promise.all([down('stateless'), down('writer')])
  const areTerminating = async (): Promise<boolean> => {
    const { items } = await fleet.admin.list(Pod)
    return items.filter(({ metadata }) => metadata.deletionTimestamp).length === 2
  }
  await until(areTerminating, { what: 'both pods are terminating', timeoutMs: 30_000 })
  await fleet.lose('m1')

  const [stateless, writer] = await results
  assert.is(stateless.code, 0, stateless.stderr)
  assert.is(writer.code, 1)
  assert.match(writer.stderr, 'web has a container on m1, which does not respond', writer.stderr)
})

test.run()
