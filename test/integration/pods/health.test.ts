/** Probes and hooks of real containers, as a user sees them. */
import { execSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { isOomKillLogged } from '../../../node-agent/pods/oom.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { startGrpcHealth } from '../../support/pods/grpc-health.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('probes and hooks of pods', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const NAMESPACE = { namespace: 'default' }
const STAYS = 'trap "exit 0" TERM; sleep 1000 & wait'
/** With the default timeout of one second, one slow `docker exec` would fail a liveness probe. */
const OFTEN = { periodSeconds: 1, failureThreshold: 1, timeoutSeconds: 20 }
let machine: PodMachine

test.before(async () => {
  machine = await startPodMachine({ network: 'shared' })
})
test.after(async () => machine?.[Symbol.asyncDispose]())

const containerOf = ({ status }: Pod) => status?.containerStatuses?.[0]

const untilReported = (name: string, event: string) =>
  until(async () => (await machine.events(name)).includes(event), { what: event, timeoutMs: 10_000 })

async function inContainer(name: string, ...command: string[]) {
  const { containerID = '' } = containerOf(await machine.admin.get(Pod, name, NAMESPACE)) ?? {}
  return machine.dockerd.engine.run(containerID.replace('docker://', ''), command, 10_000)
}

test('a pod is ready while its readiness probe succeeds, and is not restarted when it fails', async () => {
  const ports = [{ name: 'web', containerPort: 8080, protocol: 'TCP' as const }]
  const httpGet = { path: '/ready', port: 'web' }
  const server = shell('httpd -f -p 8080 -h /tmp', { ports, readinessProbe: { httpGet, ...OFTEN } })
  await machine.createPod('web', { containers: [server] })
  const starting = await machine.waitForPod('web', (pod) => containerOf(pod)?.started)
  assert.is(isReady(starting), false)
  await inContainer('web', 'touch', '/tmp/ready')
  await machine.waitForPod('web', isReady)
  await inContainer('web', 'rm', '/tmp/ready')
  const after = await machine.waitForPod('web', (pod) => !isReady(pod))
  assert.is(containerOf(after)?.restartCount, 0)
  await untilReported('web', 'Unhealthy: Readiness probe failed: HTTP probe failed with statuscode: 404')
})

test('the startup probe runs first, and a failed liveness probe restarts the container', async () => {
  const exec = (...command: string[]) => ({ exec: { command }, ...OFTEN })
  const container = shell(`touch /tmp/alive; ${STAYS}`, {
    startupProbe: { ...exec('test', '-e', '/tmp/started'), failureThreshold: 1_000 },
    livenessProbe: exec('test', '-e', '/tmp/alive'),
    readinessProbe: { tcpSocket: { port: 7070 }, ...OFTEN },
  })
  await machine.createPod('slow', { containers: [container] })
  await machine.waitForPod('slow', (pod) => containerOf(pod)?.started === false && containerOf(pod)?.state?.running)
  await inContainer('slow', 'touch', '/tmp/started')
  await machine.waitForPod('slow', (pod) => containerOf(pod)?.started)
  await inContainer('slow', 'httpd', '-p', '7070')
  await machine.waitForPod('slow', isReady)
  await inContainer('slow', 'rm', '/tmp/alive')
  await machine.waitForPod('slow', (pod) => containerOf(pod)?.restartCount === 1)
  await untilReported('slow', 'Killing: Container c failed liveness probe, will be restarted')
})

test('a failed startup probe stops the container with the grace period of the probe', async () => {
  const startupProbe = { exec: { command: ['false'] }, ...OFTEN, failureThreshold: 2, terminationGracePeriodSeconds: 1 }
  const deaf = shell('trap "" TERM; while true; do sleep 1; done', { startupProbe })
  await machine.createPod('never-up', { terminationGracePeriodSeconds: 3_600, containers: [deaf] })
  const { status } = await machine.waitForPod('never-up', (pod) => containerOf(pod)?.restartCount === 1)
  assert.is(status?.containerStatuses?.[0]?.lastState?.terminated?.exitCode, 137)
  await machine.admin.delete(Pod, 'never-up', { ...NAMESPACE, graceSeconds: 0 })
})

test('probes and hooks get secret arguments exactly, and no message reveals them', async () => {
  const value = `hunter's "two" $HOME`
  const env = [
    { name: 'FLOTILLA_COMMAND_0', value },
    { name: 'X', value: 'x' },
  ]
  const reference = '$(FLOTILLA_COMMAND_0)'
  const literals = ['$(X)', '$$', '$(FLOTILLA_COMMAND_1)']
  const container = shell(STAYS, {
    env,
    lifecycle: {
      postStart: { exec: { command: ['sh', '-c', 'printf %s "$0" "$@" >/tmp/word', reference, ...literals] } },
    },
    readinessProbe: { exec: { command: ['cat', reference] }, ...OFTEN },
  })
  await machine.createPod('secret', { containers: [container] })
  await machine.createPod('unsplit', { restartPolicy: 'Never', containers: [shell('', { env, command: [reference] })] })
  const { status } = await machine.waitForPod('unsplit', (pod) => containerOf(pod)?.state?.terminated)
  assert.not.match(JSON.stringify(status), 'hunter')
  for (const [name, text] of Object.entries({ secret: 'exit code 1;', unsplit: 'executable file not found' })) {
    await until(async () => (await machine.events(name)).join().includes(text), { what: text, timeoutMs: 30_000 })
    assert.not.match((await machine.events(name)).join(), 'hunter')
  }
  assert.is((await inContainer('secret', 'cat', '/tmp/word')).output, value + literals.join(''))
  await machine.admin.delete(Pod, 'secret', { ...NAMESPACE, graceSeconds: 0 })
})

test('a gRPC probe checks the health service', async () => {
  using health = await startGrpcHealth()
  const probe = (service: string) => ({ readinessProbe: { grpc: { port: health.port, service }, ...OFTEN } })
  await machine.createPod('serves', { hostNetwork: true, containers: [shell(STAYS, probe(''))] })
  await machine.createPod('tired', { hostNetwork: true, containers: [shell(STAYS, probe('tired'))] })
  await machine.waitForPod('serves', isReady)
  await untilReported('tired', 'Unhealthy: Readiness probe failed: service unhealthy (responded with "NOT_SERVING")')
  assert.is(isReady(await machine.admin.get(Pod, 'tired', NAMESPACE)), false)
})

test('readiness gates affect readiness', async () => {
  const gate = 'example.com/open'
  await machine.createPod('gated', { readinessGates: [{ conditionType: gate }], containers: [shell(STAYS)] })
  const ready = ({ status }: Pod) => status?.conditions?.find(({ type }) => type === 'Ready')
  const before = await machine.waitForPod('gated', (pod) => ready(pod)?.reason === 'ReadinessGatesNotReady')
  const body = { status: { conditions: [...(before.status?.conditions ?? []), { type: gate, status: 'True' }] } }
  const options = { ...NAMESPACE, type: 'merge', subresource: 'status', body } as const
  await until(() => machine.admin.patch(Pod, 'gated', options), { what: 'somebody says so' })
  await machine.waitForPod('gated', isReady)
})

test('a sidecar starts before the app containers and stops after them', async () => {
  const request = (path: string) => `wget -q -O - http://127.0.0.1:8080/${path}`
  const startupProbe = { tcpSocket: { port: 8080 }, ...OFTEN, failureThreshold: 100 }
  const side = { name: 'side', restartPolicy: 'Always', startupProbe }
  const server =
    'mkdir /s; echo here > /s/first; echo still > /s/last; trap "exit 0" TERM; httpd -f -p 8080 -h /s & wait'
  const main = `trap "${request('last')} > /v/last; exit 0" TERM; ${request('first')} > /v/first; sleep 1000 & wait`
  const directory = join(machine.dataDir, 'sidecar')
  await machine.createPod('beside', {
    volumes: [{ name: 'v', hostPath: { path: directory, type: '' } }],
    initContainers: [shell(server, side)],
    containers: [shell(main, { volumeMounts: [{ name: 'v', mountPath: '/v' }] })],
  })
  await machine.waitForPod('beside', isReady)
  await until(() => readFileSync(join(directory, 'first'), 'utf8') === 'here\n', { what: 'it is heard' })
  await machine.admin.delete(Pod, 'beside', NAMESPACE)
  await machine.waitForDeletion('beside')
  assert.is(readFileSync(join(directory, 'last'), 'utf8'), 'still\n')
})

test('a host port reaches the pod', async () => {
  const ports = [{ containerPort: 8080, hostPort: 18_080, protocol: 'TCP' }]
  await machine.createPod('port', {
    containers: [shell('echo hello > /www/x; exec httpd -f -p 8080 -h /www', { ports })],
  })
  const getResponse = () => fetch('http://127.0.0.1:18080/x').then((it) => it.text())
  assert.is(await until(getResponse, { what: 'an answer', timeoutMs: 20_000 }), 'hello\n')
})

test('postStart runs after the start, and preStop within the grace period', async () => {
  const lifecycle = {
    postStart: { exec: { command: ['sh', '-c', 'while ! test -e /tmp/go; do sleep 0.1; done'] } },
    preStop: { exec: { command: ['sh', '-c', 'echo bye > /proc/1/fd/1; sleep 1000'] } },
  }
  await machine.createPod('hooked', {
    terminationGracePeriodSeconds: 2,
    containers: [shell('sleep 1000', { lifecycle })],
  })
  const started = await machine.waitForPod('hooked', (pod) => containerOf(pod)?.state?.running)
  assert.is(isReady(started), false)
  await inContainer('hooked', 'touch', '/tmp/go')
  await machine.waitForPod('hooked', isReady)
  await machine.admin.delete(Pod, 'hooked', NAMESPACE)
  await machine.waitForDeletion('hooked')
  const events = await machine.events('hooked')
  assert.ok(
    events.some((event) => event.startsWith('FailedPreStopHook')),
    events.join('\n'),
  )
})

test('a pod can be deleted while its postStart hook hangs', async () => {
  const lifecycle = { postStart: { exec: { command: ['sleep', '1000'] } } }
  await machine.createPod('hangs', { containers: [shell(STAYS, { lifecycle })] })
  await machine.waitForPod('hangs', (pod) => containerOf(pod)?.state?.running)
  await machine.admin.delete(Pod, 'hangs', { ...NAMESPACE, graceSeconds: 1 })
  await machine.waitForDeletion('hangs')
})

test('a failed postStart hook stops the container and is reported', async () => {
  const lifecycle = { postStart: { exec: { command: ['sh', '-c', 'echo no luck; exit 3'] } } }
  await machine.createPod('unhooked', { containers: [shell(STAYS, { lifecycle })] })
  const { status } = await machine.waitForPod('unhooked', (pod) => containerOf(pod)?.state?.waiting?.message)
  assert.equal(status?.containerStatuses?.[0]?.state?.waiting, {
    reason: 'PostStartHookError',
    message: 'PostStartHook failed: no luck\n',
  })
})

test('a second deletion shortens the grace period', async () => {
  const lifecycle = { preStop: { sleep: { seconds: 1_000 } } }
  await machine.createPod('long', { terminationGracePeriodSeconds: 3_600, containers: [shell(STAYS, { lifecycle })] })
  await machine.waitForPod('long', isReady)
  await machine.admin.delete(Pod, 'long', NAMESPACE)
  await until(async () => (await machine.events('long')).some((event) => event === 'Killing: Stopping container c'), {
    what: 'it is being ended',
  })
  await machine.admin.delete(Pod, 'long', { ...NAMESPACE, graceSeconds: 1 })
  await machine.waitForDeletion('long')
})

test('the termination message comes from the termination log or the last log lines', async () => {
  const never = { restartPolicy: 'Never' as const }
  await machine.createPod('says', { ...never, containers: [shell('echo no room > /dev/termination-log; exit 3')] })
  const policy = { terminationMessagePolicy: 'FallbackToLogsOnError' }
  await machine.createPod('logs', { ...never, containers: [shell('echo first; echo no key >&2; exit 4', policy)] })
  const own = { terminationMessagePath: '/tmp/why' }
  await machine.createPod('elsewhere', { ...never, containers: [shell('echo no time > /tmp/why; exit 5', own)] })
  const wordsOf = async (name: string) =>
    containerOf(await machine.waitForPod(name, ({ status }) => status?.phase === 'Failed'))?.state?.terminated?.message
  assert.is(await wordsOf('says'), 'no room\n')
  assert.is(await wordsOf('elsewhere'), 'no time\n')
  assert.equal((await wordsOf('logs'))?.split('\n').toSorted(), ['', 'first', 'no key'])
})

test('only the container that exceeds its memory limit is killed', async () => {
  const limits = { memory: '16Mi' }
  const greedy = shell('x=0123456789abcdef; while true; do x=$x$x; done', { resources: { limits } })
  await machine.createPod('greedy', { restartPolicy: 'Never', containers: [greedy] })
  const { status } = await machine.waitForPod('greedy', (pod) => pod.status?.phase === 'Failed')
  assert.is(status?.containerStatuses?.[0]?.state?.terminated?.reason, 'OOMKilled')
  const id = status?.containerStatuses?.[0]?.containerID?.replace('docker://', '') ?? ''
  if (!isOomKillLogged({ id, exitCode: 137 })) {
    const kernelLog = execSync('dmesg | grep -i -A 2 oom | tail -n 40', { encoding: 'utf8' })
    assert.unreachable(`the kill of ${id} must be in the kernel log, in case Docker misses it:\n${kernelLog}`)
  }
  assert.not.ok(isOomKillLogged({ id: 'f'.repeat(64), exitCode: 137 }))
})

test.run()
