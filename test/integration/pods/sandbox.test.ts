// deadline: 240 s
/** DNS files, runtimes and security fields of pods, on a real Docker engine. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { LABEL, SANDBOX_VERSION_LABEL } from '../../../crds/keys/containers.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { RuntimeClass } from '../../../crds/kubernetes/quota.ts'
import { sandboxOptions } from '../../../node-agent/pods/container-options.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('pod sandboxes', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const NAMESPACE = { namespace: 'default' }
const IDLE = 'exec sleep 600'
const CLUSTER_DNS = /^search default\.svc\.cluster\.local .*\nnameserver 10\.96\.0\.53\noptions ndots:5\n$/
const dir = tempDir()
/** The arguments of each call to the runtime `logged`, which wraps runc. */
const runtimeLog = join(dir, 'runtime.log')
let machine: PodMachine

test.before(async () => {
  const script = `#!/bin/sh\necho "$@" >> ${runtimeLog}\nexec ${commandPath('runc')} "$@"\n`
  writeFileSync(join(dir, 'logged'), script, { mode: 0o755 })
  machine = await startPodMachine({
    network: 'shared',
    options: ['--live-restore', '--add-runtime', `logged=${join(dir, 'logged')}`],
  })
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
})

const createPod = (name: string, spec: Partial<Pod['spec']>) =>
  machine.createPod(name, { automountServiceAccountToken: false, containers: [shell(IDLE)], ...spec })

const idOf = ({ status }: Pod, name = 'c') =>
  status?.containerStatuses?.find((one) => one.name === name)?.containerID?.replace('docker://', '') ?? ''

async function exec(id: string, script: string): Promise<string> {
  return (await machine.dockerd.engine.run(id, ['sh', '-c', script], 30_000)).output
}

async function containersOf(name: string) {
  return (await machine.dockerd.engine.containers()).filter(({ labels }) => labels[LABEL.name] === name)
}

async function eventOf(name: string, pattern: RegExp): Promise<void> {
  const found = async () => (await machine.events(name)).some((event) => pattern.test(event))
  await until(found, { what: `an Event ${pattern}`, timeoutMs: 20_000 })
}

/** Creates a pod whose sandbox comes from an agent before 0.2.0. Call it while the agent is stopped. */
async function createLegacySandbox(name: string, spec: Partial<Pod['spec']>) {
  const { engine } = machine.dockerd
  await createPod(name, spec)
  const pod = await machine.admin.get(Pod, name, NAMESPACE)
  const host = { memory: { capacityBytes: 1, minOomScoreAdj: 0 }, runtime: undefined, hasIpv6: false }
  const options = sandboxOptions(pod, 0, undefined, host)
  const { [SANDBOX_VERSION_LABEL]: _, ...labels } = options.Labels ?? {}
  const HostConfig = { ...options.HostConfig, NetworkMode: 'flotilla' }
  const id = await engine.create({ ...options, Labels: labels, HostConfig })
  await engine.start(id)
  return { id, labels }
}

test("every container gets the pod's DNS files, unless it mounts its own", async () => {
  writeFileSync(join(dir, 'hosts'), 'own hosts\n')
  const securityContext = { runAsUser: 1000, readOnlyRootFilesystem: true }
  await createPod('files', {
    initContainers: [shell('echo 192.0.2.1 added >> /etc/hosts', { name: 'init' })],
    containers: [
      shell(IDLE, { securityContext }),
      shell(IDLE, { name: 'own', volumeMounts: [{ name: 'hosts', mountPath: '/etc/hosts' }] }),
    ],
    volumes: [{ name: 'hosts', hostPath: { path: join(dir, 'hosts'), type: 'File' } }],
  })
  const pod = await machine.waitForPod('files', isReady)
  assert.match(await exec(idOf(pod), 'cat /etc/resolv.conf'), CLUSTER_DNS)
  const hosts = await exec(idOf(pod), 'cat /etc/hosts')
  assert.ok(hosts.startsWith('# Kubernetes-managed hosts file.\n'), hosts)
  assert.ok(hosts.endsWith(`\n${pod.status?.podIP}\tfiles\n192.0.2.1 added\n`), hosts)
  assert.is(await exec(idOf(pod, 'own'), 'cat /etc/hosts'), 'own hosts\n')
  assert.is(await exec(idOf(pod), 'cat /proc/self/oom_score_adj'), '1000\n')
  const [soft, hard] = (await exec(idOf(pod), 'ulimit -Sn; ulimit -Hn')).split('\n').map(Number)
  const { HostConfig } = await machine.dockerd.engine.docker.getContainer(idOf(pod)).inspect()
  assert.equal(HostConfig.Ulimits, [{ Name: 'nofile', Soft: soft, Hard: hard }])
})

test("a pod on the host network gets a copy of the machine's hosts file", async () => {
  const before = readFileSync('/etc/hosts', 'utf8')
  const hostAliases = [{ ip: '192.0.2.5', hostnames: ['alias'] }]
  await createPod('on-host', { hostNetwork: true, dnsPolicy: 'ClusterFirstWithHostNet', hostAliases })
  const id = idOf(await machine.waitForPod('on-host', isReady))
  assert.match(await exec(id, 'cat /etc/resolv.conf'), CLUSTER_DNS)
  const hosts = await exec(id, 'cat /etc/hosts')
  assert.ok(hosts.includes(before.trimEnd()) && hosts.endsWith('192.0.2.5\talias\n'), hosts)
  assert.is(readFileSync('/etc/hosts', 'utf8'), before)
})

test("an image's HEALTHCHECK is disabled, and a Strict pod has none of the image's groups", async () => {
  const { docker } = machine.dockerd.engine
  const script = 'echo app:x:1000:1000::/:/bin/sh > /etc/passwd; echo extra:x:50:app > /etc/group'
  const base = await docker.createContainer({
    Image: BUSYBOX,
    Cmd: ['sh', '-c', script],
    HostConfig: { NetworkMode: 'none' },
  })
  await base.start()
  await base.wait()
  await base.commit({ repo: 'checked', tag: '1', changes: 'HEALTHCHECK --interval=1s CMD true' })
  const securityContext = {
    runAsUser: 1000,
    runAsGroup: 1000,
    supplementalGroups: [60],
    supplementalGroupsPolicy: 'Strict',
  }
  await createPod('checked', { securityContext, containers: [shell(`id -G; ${IDLE}`, { image: 'checked:1' })] })
  const id = idOf(await machine.waitForPod('checked', isReady))
  assert.is((await docker.getContainer(id).inspect()).State.Health, undefined)
  assert.is(await until(() => machine.dockerd.engine.output(id, 1), { what: 'its groups' }), '1000 60\n')
})

test("the sandbox and containers run under the RuntimeClass's handler, and an unknown handler is refused", async () => {
  for (const handler of ['logged', 'absent']) {
    await machine.admin.create(RuntimeClass, { metadata: { name: `class-${handler}` }, handler })
    await createPod(handler, { runtimeClassName: `class-${handler}` })
  }
  await machine.waitForPod('logged', isReady)
  const calls = readFileSync(runtimeLog, 'utf8')
  assert.equal(
    (await containersOf('logged')).map(({ id }) => calls.includes(id)),
    [true, true],
  )
  await eventOf('absent', /^FailedCreatePodSandBox: .* no runtime "absent"/)
  assert.equal(await containersOf('absent'), [])
})

const waitsFor = (reason: string) => (pod: Pod) => pod.status?.containerStatuses?.[0]?.state?.waiting?.reason === reason

test('a pod that requests a user namespace stays Pending with a reason', async () => {
  await createPod('users', { hostUsers: false })
  assert.is((await machine.waitForPod('users', waitsFor('UserNamespacesNotSupported'))).status?.phase, 'Pending')
  await eventOf('users', /^FailedCreatePodSandBox: hostUsers: false is not supported/)
  assert.equal(await containersOf('users'), [])
})

const UNSAFE = { securityContext: { sysctls: [{ name: 'kernel.msgmax', value: '65000' }] } }

test('an unsafe sysctl fails a pod, unless its controller would only replace it', async () => {
  await createPod('unsafe', UNSAFE)
  const { status } = await machine.waitForPod('unsafe', (pod) => pod.status?.phase === 'Failed')
  assert.is(status?.reason, 'SysctlForbidden')
  await eventOf('unsafe', /^SysctlForbidden: .*"kernel.msgmax" not allowlisted/)
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'r', uid: 'r', controller: true }]
  const spec = { nodeName: 'm1', containers: [shell(IDLE)], ...UNSAFE }
  await machine.admin.create(Pod, { metadata: { name: 'owned', ownerReferences }, spec }, NAMESPACE)
  assert.is((await machine.waitForPod('owned', waitsFor('SysctlForbidden'))).status?.phase, 'Pending')
  assert.equal([...(await containersOf('unsafe')), ...(await containersOf('owned'))], [])
})

test("an older agent's pod keeps running and restarting, and leaves Docker's resolver", async () => {
  const { engine } = machine.dockerd
  await createPod('network', {})
  const prefix = (await machine.waitForPod('network', isReady)).status?.podIP?.replace(/\.\d+$/, '')
  await machine.stopAgent()
  await engine.docker.createNetwork({
    Name: 'flotilla',
    IPAM: { Config: [{ Subnet: `${prefix}.0/24`, Gateway: `${prefix}.1`, IPRange: `${prefix}.128/26` }] },
    Options: { 'com.docker.network.bridge.name': 'flotilla-pods' },
  })
  const containers = [shell(IDLE, { securityContext: { procMount: 'Unmasked' } })]
  const sandbox = await createLegacySandbox('legacy', { ...UNSAFE, hostUsers: false, containers })
  await createLegacySandbox('unstarted', { hostUsers: false })
  const id = await engine.create({
    Image: BUSYBOX,
    Cmd: ['sleep', '600'],
    Labels: { ...sandbox.labels, [LABEL.container]: 'c', [LABEL.sandbox]: sandbox.id, [LABEL.hash]: BUSYBOX },
    HostConfig: { NetworkMode: `container:${sandbox.id}` },
  })
  await engine.start(id)
  assert.match(await exec(id, 'cat /etc/resolv.conf'), 'nameserver 127.0.0.11')
  machine.startAgent()
  const isMigrated = async () => CLUSTER_DNS.test(await exec(id, 'cat /etc/resolv.conf'))
  await until(isMigrated, { what: 'resolv.conf is rewritten', timeoutMs: 20_000 })
  assert.is(idOf(await machine.waitForPod('legacy', isReady)), id)
  await machine.waitForPod('unstarted', waitsFor('UserNamespacesNotSupported'))
  await engine.stop(id, 0)
  const restarted = await machine.waitForPod('legacy', (pod) => isReady(pod) && idOf(pod) !== id)
  assert.match(await exec(idOf(restarted), 'cat /etc/resolv.conf'), CLUSTER_DNS)
  assert.ok((await containersOf('legacy')).some((one) => one.id === sandbox.id && one.state === 'running'))
})

test('the DNS files outlast a restart of Docker', async () => {
  await createPod('lasting', {})
  const id = idOf(await machine.waitForPod('lasting', isReady))
  const before = await exec(id, 'cat /etc/resolv.conf /etc/hosts')
  await machine.dockerd.stop()
  await machine.dockerd.start()
  assert.is(await exec(id, 'cat /etc/resolv.conf /etc/hosts'), before)
})

test.run()
