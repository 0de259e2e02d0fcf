/** The Docker create options of sandboxes and containers. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { containerOptions, expandVariables, sandboxOptions } from '../../../../node-agent/pods/container-options.ts'
import type { PodContainer } from '../../../../node-agent/pods/plan.ts'

const test = suite('Docker create options')

const GIB = 2 ** 30
const HOST = {
  memory: { capacityBytes: 4 * GIB, minOomScoreAdj: -1_000 },
  runtime: undefined,
  hasIpv6: true,
}

const podOf = (spec: object) =>
  ({ metadata: { name: 'web', namespace: 'shop' }, spec: { containers: [], ...spec } }) as unknown as Pod

function hostConfig(fields: Partial<PodContainer>, spec: object = {}, host = HOST) {
  const container = { name: 'c', ...fields }
  const pod = podOf({ containers: [container], ...spec })
  const mounts = ['/a', '/b'].map((Target) => ({ Type: 'bind' as const, Source: '/data', Target, ReadOnly: true }))
  const request = { pod, container, attempt: 0, sandboxId: 's', contents: { environment: [], mounts }, imageUser: '' }
  return containerOptions(request, host).HostConfig ?? {}
}

test('CPU and memory settings stay within what the kernel and Docker accept', () => {
  const cpu = (limit: string) => {
    const { CpuQuota, CpuPeriod, CpuShares } = hostConfig({ resources: { limits: { cpu: limit } } })
    return [CpuQuota, CpuPeriod, CpuShares]
  }
  assert.equal(cpu('1m'), [1_000, 100_000, 2])
  assert.equal(cpu('500m'), [50_000, 100_000, 512])
  assert.equal(cpu('1000'), [100_000_000, 100_000, 262_144])
  assert.equal(cpu('1E'), [2 ** 44 - 1, 100_000, 262_144])
  assert.equal(cpu('0'), [undefined, undefined, 2])
  const memory = (limit: string) => hostConfig({ resources: { limits: { memory: limit } } }).Memory
  assert.equal(['0', '100m', '1Gi', '100E'].map(memory), [undefined, 6 * 2 ** 20, GIB, 2 ** 62])
})

test('oom_score_adj follows the QoS class', () => {
  const fixed = { cpu: '1', memory: '1Gi' }
  const guaranteed = { resources: { requests: fixed, limits: fixed } }
  const requesting = (memory: string) => ({ resources: { requests: { cpu: '1', memory } } })
  const score = (...args: Parameters<typeof hostConfig>) => hostConfig(...args).OomScoreAdj
  assert.is(score({}), 1_000)
  assert.is(score(guaranteed), -997)
  assert.is(score({}, { priorityClassName: 'system-node-critical' }), -997)
  assert.equal(
    ['0', '1Gi', '8Gi'].map((memory) => score(requesting(memory))),
    [999, 750, 3],
  )
  assert.is(score({ restartPolicy: 'Always' }, { containers: [requesting('1Gi'), requesting('2Gi')] }), 750, 'sidecar')
  assert.is(sandboxOptions(podOf({}), 0, '10.244.1.2/24', HOST).HostConfig?.OomScoreAdj, -998)
  assert.is(score(guaranteed, {}, { ...HOST, memory: { ...HOST.memory, minOomScoreAdj: 0 } }), 0, 'cannot be lowered')
})

test('only a mount with recursiveReadOnly: Enabled forces a recursive mount', () => {
  const volumeMounts = [
    { name: 'v', mountPath: '/a/', readOnly: true, recursiveReadOnly: 'Enabled' },
    { name: 'v', mountPath: '/b', readOnly: true, recursiveReadOnly: 'IfPossible' },
  ]
  const options = hostConfig({ volumeMounts }).Mounts?.map(({ BindOptions }) => BindOptions)
  assert.equal(options, [{ ReadOnlyForceRecursive: true }, undefined])
})

test('a pod on the host network keeps its IPC sysctls, written with dots', () => {
  const pod = podOf({
    hostNetwork: true,
    securityContext: { sysctls: [{ name: 'kernel/shm_rmid_forced', value: '1' }] },
  })
  assert.equal(sandboxOptions(pod, 0, undefined, HOST).HostConfig?.Sysctls, { 'kernel.shm_rmid_forced': '1' })
})

test('a sandbox that containers could trace keeps its seccomp filter', () => {
  const shared = sandboxOptions(podOf({ shareProcessNamespace: true }), 0, undefined, HOST)
  assert.is(shared.HostConfig?.SecurityOpt, undefined)
  const isolated = sandboxOptions(podOf({}), 0, undefined, HOST)
  assert.equal(isolated.HostConfig?.SecurityOpt, ['seccomp=unconfined'])
  assert.is(isolated.User, '65535:65535')
})

test('a sandbox on the pod network has its address as a label, and no network, ports or IPv6 from Docker', () => {
  const pod = podOf({
    containers: [{ ports: [{ containerPort: 80, hostPort: 8080, protocol: 'TCP' }] }],
    securityContext: { sysctls: [{ name: 'net.ipv4.conf.eth0.rp_filter', value: '2' }] },
  })
  const { Labels, NetworkDisabled, HostConfig } = sandboxOptions(pod, 0, '10.244.1.2/24', HOST)
  assert.equal(
    [Labels?.['flotilla.dev/address'], NetworkDisabled, HostConfig?.PortBindings],
    ['10.244.1.2/24', true, {}],
  )
  assert.equal(HostConfig?.Sysctls, {
    'net.ipv6.conf.default.disable_ipv6': '1',
    'net.ipv4.conf.default.rp_filter': '2',
  })
  const outsideFleet = sandboxOptions(pod, 0, undefined, HOST).HostConfig
  assert.equal(
    [outsideFleet?.NetworkMode, outsideFleet?.PortBindings],
    ['bridge', { '80/tcp': [{ HostPort: '8080' }] }],
  )
})

test('variables expand, but not beyond the size that the kernel accepts', () => {
  assert.is(
    expandVariables('$(A) $$(A) $(B) $() $(A $$', (name) => (name === 'A' ? 'x' : undefined)),
    'x $(A) $(B) $() $(A $',
  )
  assert.throws(() => expandVariables('$(A)$(A)', () => 'x'.repeat(70_000)), /exceeds the limit of 128 KiB/)
})

test('many references to one variable cannot exhaust memory', () => {
  const args = Array.from({ length: 100 }, () => '$(A)')
  const contents = { environment: [`A=${'x'.repeat(100_000)}`], mounts: [] }
  const request = {
    pod: podOf({}),
    container: { name: 'c', args },
    attempt: 0,
    sandboxId: 's',
    contents,
    imageUser: '',
  }
  assert.throws(() => containerOptions(request, HOST), /exceed 6 MiB/)
})

test.run()
