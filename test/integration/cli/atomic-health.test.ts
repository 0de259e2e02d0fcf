// deadline: 180 s
/** What `apply --atomic` counts as healthy. */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { startCommand } from '../../support/clients/cli.ts'
import { registerSimulatedMachine, renewLease } from '../../support/fakes/simulated-machine.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import {
  commandsFor,
  config,
  core,
  failingJob,
  job,
  POD,
  pending,
  SLEEP,
  service,
  unit,
  workload,
} from './atomic-manifests.ts'

const test = suite('the health checks of apply --atomic')
const ATOMIC = '--atomic --min-ready 0 --timeout 30s'
/** For an apply that must time out, but only after the controllers have reacted to it, even if the host stalls. */
const TIMES_OUT = '--atomic --timeout 10s'
let fleet: ControlPlane
let pods: SimulatedPods
const { apply, startApply, flotilla, read } = commandsFor(() => fleet)

test.before(async () => {
  fleet = await startControlPlane()
  await fleet.startMachine('m1')
  pods = simulatePods(fleet.admin)
})
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

test('a Service that loses its endpoints is reverted, whether it or its backend was changed', async () => {
  const front = (tier: string) => core('Service', 'web', { spec: { selector: { tier }, ports: [{ port: 80 }] } })
  const template = { metadata: { labels: { app: 'web', tier: 'front' } }, spec: POD }
  await apply(0, ATOMIC, workload('Deployment', 'web', { template }), front('front'))
  await apply(1, '--atomic --timeout 2s', front('fornt'))
  assert.equal((await read('service/web')).spec.selector, { tier: 'front' })
  const { stderr } = await apply(1, TIMES_OUT, workload('Deployment', 'web'))
  assert.match(stderr, /service\/default\/web .*healthy before the apply[\s\S]*deployment\/default\/web restored/)
  assert.is((await flotilla('status --check service/web')).code, 0)
})

test('a DaemonSet that loses all its pods is reverted', async () => {
  // It runs no units, so the other tests must not find it.
  await registerSimulatedMachine(fleet.admin, 'edge', { role: 'edge' })
  try {
    const edge = (role: string) => workload('DaemonSet', 'edge', {}, { nodeSelector: { role } })
    await apply(0, ATOMIC, edge('edge'))
    const { stderr } = await apply(1, TIMES_OUT, edge('egde'))
    assert.match(stderr, /has lost all its pods[\s\S]*daemonset\/default\/edge restored[\s\S]*healthy again/)
  } finally {
    await flotilla('delete daemonset/edge machine/edge')
  }
})

test('a unit that fails through a dependency that the API does not show fails the apply', async () => {
  const file = join(tempDir(), 'broken')
  await apply(0, ATOMIC, unit('client', `until test -e ${file}; do sleep 0.1; done; exit 1`))
  const command = startApply('--atomic --min-ready 60s', [core('Namespace', 'far'), config('far', {}, 'far')])
  await command.waitForOutput(/to confirm/)
  writeFileSync(file, '')
  await command.waitForOutput(/error: unit\/client.service failed[\s\S]*namespace\/far deleted/, { timeoutMs: 30_000 })
  await flotilla('delete unit client.service')
  assert.is((await command.ended).code, 1)
})

test('a repeated apply notices the crash of a unit that has just started', async () => {
  const file = join(tempDir(), 'broken')
  const manifest = unit('repeated', `until test -e ${file}; do sleep 0.1; done; exit 1`)
  await apply(0, ATOMIC, manifest)
  const command = startApply('--wait --min-ready 60s', [manifest])
  await command.waitForOutput(/to confirm/)
  writeFileSync(file, '')
  const { code, stderr } = await command.ended
  await flotilla('delete unit repeated.service')
  assert.is(code, 1, stderr)
})

test('a pod on a machine that has missed a heartbeat does not count as up', async () => {
  await registerSimulatedMachine(fleet.admin, 'silent', {}, 12_000)
  try {
    await renewLease(fleet.admin, 'silent')
    const pod = core('Pod', 'silent', { spec: { nodeName: 'silent', containers: POD.containers } })
    await apply(0, '', pod)
    const isReported = async () => /no heartbeat|silent.*not ready/i.test((await flotilla('status')).stdout)
    await until(isReported, { what: 'the silence is reported', timeoutMs: 30_000 })
    await apply(1, '--wait --min-ready 1s --timeout 2s', pod)
  } finally {
    await flotilla('delete pod/silent machine/silent')
  }
})

test('restart, undo and delete say after Ctrl-C that the operation continues', async () => {
  const interrupt = async (line: string, progress: RegExp) => {
    const command = startCommand(line.split(' '), fleet)
    await command.waitForOutput(progress)
    return (await command.interrupt()).stderr
  }
  const release = (image: string) => workload('Deployment', 'stopped', {}, { containers: [{ name: 'c', image }] })
  await apply(0, '--wait --min-ready 0', release('a'))
  await apply(0, '--wait --min-ready 0', release('b'))
  const continues = /interrupted: the rollout continues\n.*flotilla status deployment\/default\/stopped/
  assert.match(await interrupt('undo deployment/stopped --wait', /to confirm/), continues)
  assert.match(await interrupt('restart deployment/stopped', /to confirm/), continues)
  await flotilla('delete deployment/stopped')

  await apply(0, '', { ...config('held', {}), metadata: { name: 'held', finalizers: ['example.com/hold'] } })
  assert.match(await interrupt('delete configmap/held', /"held" deleted/), 'interrupted: the deletion continues')
})

test('objects that were already unhealthy, or that another client breaks, do not fail the apply', async () => {
  await apply(0, ATOMIC, unit('edited', SLEEP))
  await apply(0, '', pending('earlier'), service('earlier', 'nothing'))
  const command = startApply('--atomic --min-ready 3s --timeout 20s', [config('unrelated', {})])
  await command.waitForOutput(/to confirm/)
  await apply(0, '', unit('edited', 'exit 1'), unit('added', 'exit 1'), service('added', 'nothing'))
  const { code, stderr } = await command.ended
  // A unit that is about to exit would look healthy when the next test begins.
  await flotilla('delete unit/edited.service unit/added.service unit/earlier.service')
  assert.is(code, 0, stderr)
  assert.match(stderr, 'nothing has become unhealthy')
})

test('a Job that expires at once passes only if it has completed', async () => {
  const { stderr } = await apply(1, ATOMIC, failingJob('fails', { ttlSecondsAfterFinished: 0 }))
  assert.match(stderr, 'job/default/fails has failed: DeadlineExceeded', stderr)
  await apply(0, ATOMIC, job('completes', { completions: 0, ttlSecondsAfterFinished: 0 }))
  const command = startApply(ATOMIC, [job('deleted', { ttlSecondsAfterFinished: 0 })])
  await command.waitForOutput(/ {2}job\/default\/deleted /)
  await flotilla('delete job deleted')
  assert.match((await command.ended).stderr, 'error: job/default/deleted failed')
})

test('a pod template that starts no pod is reported as not tested', async () => {
  const { stderr } = await apply(0, ATOMIC, workload('Deployment', 'paused', { replicas: 0, paused: true }))
  assert.match(stderr, 'the new template of deployment/default/paused was not tested, because it is paused')
  assert.not.match(stderr, 'are healthy')
})

test('a value that is read only at startup is tested by restarting the readers of its key', async () => {
  const configMapKeyRef = (key: string) => ({ name: 'startup', key })
  const environment = [{ name: 'WORD', configMapKeyRef: configMapKeyRef('unit') }]
  const env = [{ name: 'WORD', valueFrom: { configMapKeyRef: configMapKeyRef('pod') } }]
  const readers = [
    unit('startup', `printenv WORD | grep -q good || exit 1; ${SLEEP}`, { environment }),
    workload('Deployment', 'startup', {}, { containers: [{ name: 'c', image: 'a', env }] }),
  ]
  await apply(0, ATOMIC, config('startup', { unit: 'good', pod: '1' }), ...readers)

  const broken = await apply(1, '--atomic', config('startup', { unit: 'bad', pod: '1' }))
  assert.match(broken.stderr, /configmap\/default\/startup restored[\s\S]*healthy again/)
  assert.not.match(broken.stderr, 'restarting deployment')

  const working = await apply(0, `${ATOMIC} -o json`, config('startup', { unit: 'good', pod: '2' }))
  assert.match(working.stderr, 'deployment/default/startup restarted')
  assert.not.match(working.stderr, /restarting unit|not tested/)
  assert.not.throws(() => JSON.parse(working.stdout))
})

test('a corrected value reaches a reader that the wrong one has left in its backoff', async () => {
  const environment = [{ name: 'WORD', configMapKeyRef: { name: 'repaired', key: 'word' } }]
  const { content } = unit('repaired', `printenv WORD | grep -q good || exit 1; ${SLEEP}`).spec
  const reader = unit('repaired', '', { environment, content: `${content}Restart=always\nRestartSec=600\n` })
  await apply(1, '--wait --timeout 3s', config('repaired', { word: 'bad' }), reader)
  const { stderr } = await apply(0, `${ATOMIC} --timeout 30s`, config('repaired', { word: 'good' }), reader)
  assert.match(stderr, 'restarting unit/repaired.service')
})

test.run()
