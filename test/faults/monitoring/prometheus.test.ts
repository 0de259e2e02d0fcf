// deadline: 280 s
/**
 * Debian's Prometheus runs in a pod with the configuration from the manual, and is queried through the pod's proxy. That
 * build lacks Kubernetes discovery, so it gets the Nodes as a list. To test discovery too, set FLOTILLA_TEST_PROMETHEUS
 * to a complete build, such as conda-forge's.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import { Node, Pod } from '../../../crds/index.ts'
import { freePort } from '../../integration/rbac/kube-apiserver.ts'
import { type Kubectl, kubectls } from '../../support/clients/kubectl.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { buildHostMountedPod } from '../../support/pods/host-mounted-pod.ts'
import { startProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('Prometheus', { needs: ['lab', 'nftables', 'docker', 'kubectl', 'prometheus'] })
const MANUAL = readFileSync(join(import.meta.dirname, '../../../docs/operations/monitoring.md'), 'utf8')
const OBJECTS = MANUAL.split('```yaml\n')
  .slice(1)
  .map((block) => block.split('```')[0] ?? '')
const DISCOVERY = 'kubernetes_sd_configs: [{role: node}]'
const UPSTREAM = process.env.FLOTILLA_TEST_PROMETHEUS
const IN_DEFAULT = { namespace: 'default' }
let fleet: LabFleet
let newest: Kubectl

async function kubectl(args: readonly string[], input = ''): Promise<string> {
  const { code, stdout, stderr } = await newest.run(args, { kubeconfig: fleet.product.kubeconfig, input })
  if (code !== 0) throw new Error(stderr)
  return stdout
}

test.before(async () => {
  newest = (await kubectls()).at(-1) as Kubectl
  fleet = await startLabFleet(2)
  const { items } = await fleet.product.admin.list(Node)
  const targets = items.map(({ metadata, status }) => ({
    targets: [
      `${status?.addresses?.find(({ type }) => type === 'InternalIP')?.address}:${status?.daemonEndpoints?.kubeletEndpoint?.Port}`,
    ],
    labels: { instance: metadata.name },
  }))
  await kubectl(
    ['apply', '-f', '-'],
    OBJECTS.join('---\n').replace(DISCOVERY, `static_configs: ${JSON.stringify(targets)}`),
  )
  const flags = ['--config.file=/config/prometheus.yml', '--storage.tsdb.path=/tmp/data']
  const { volumes = [], containers, ...rest } = buildHostMountedPod(['/usr/bin/prometheus', ...flags], 'm1')
  const spec = {
    ...rest,
    serviceAccountName: 'prometheus',
    terminationGracePeriodSeconds: 0,
    volumes: [...volumes, { name: 'config', configMap: { name: 'prometheus' } }],
    containers: containers.map((one) => ({
      ...one,
      ports: [{ containerPort: 9090, protocol: 'TCP' }],
      resources: { limits: { cpu: '1', memory: '512Mi' }, requests: { cpu: '10m', memory: '64Mi' } },
      volumeMounts: [...(one.volumeMounts ?? []), { name: 'config', mountPath: '/config' }],
    })),
  } as Pod['spec']
  await fleet.product.admin.create(Pod, { metadata: { name: 'prometheus' }, spec }, IN_DEFAULT)
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

async function waitForValue(query: string, holds: (value: number) => boolean): Promise<void> {
  const path = `/api/v1/namespaces/default/pods/prometheus/proxy/api/v1/query?query=${encodeURIComponent(query)}`
  const check = async () => {
    const response = await kubectl(['get', '--raw', path])
    if (!holds(Number(JSON.parse(response).data.result[0]?.value[1]))) throw new Error(response)
    return true
  }
  await until(check, { what: query, timeoutMs: 90_000 })
}

test('all node targets are up and report the usage of the pod', async () => {
  await waitForValue('sum(up)', (count) => count === 6)
  const own = 'namespace="default",pod="prometheus"'
  for (const job of ['cadvisor', 'resource'])
    for (const name of ['container_cpu_usage_seconds_total', 'container_memory_working_set_bytes'])
      await waitForValue(`${name}{job="${job}",${own},container="c"}`, (value) => value > 0)
  await waitForValue(`container_network_receive_bytes_total{${own},interface="eth0"}`, (value) => value > 0)
  await waitForValue(`container_spec_memory_limit_bytes{${own}}`, (value) => value === 512 * 1024 * 1024)
  await waitForValue(`container_spec_cpu_quota{${own}} / container_spec_cpu_period`, (value) => value === 1)
  await waitForValue('kubelet_running_pods{instance="m1"}', (value) => value === 1)
})

if (UPSTREAM)
  test('Prometheus discovers all node targets, and they are up', async () => {
    const [directory, address] = [tempDir(), `127.0.0.1:${await freePort()}`]
    const [token, config] = [join(directory, 'token'), join(directory, 'prometheus.yml')]
    writeFileSync(token, await kubectl(['create', 'token', 'prometheus']))
    const server = {
      role: 'node',
      api_server: fleet.product.endpoints.api,
      authorization: { credentials_file: token },
      tls_config: { ca_file: join(fleet.product.dataDir, 'pki/ca.crt') },
    }
    const { data } = parse(OBJECTS.at(-1) ?? '')
    const outside = data['prometheus.yml'].replace('{role: node}', JSON.stringify(server))
    writeFileSync(config, outside.replace('/var/run/secrets/kubernetes.io/serviceaccount/token', token))
    const flags = [
      `--config.file=${config}`,
      `--storage.tsdb.path=${directory}/data`,
      `--web.listen-address=${address}`,
    ]
    await using _prometheus = await startProcess([UPSTREAM, ...flags])
    const areUp = async () => {
      const { activeTargets } = JSON.parse(await (await fetch(`http://${address}/api/v1/targets`)).text()).data
      const states = activeTargets.map(({ health, lastError }: Record<string, string>) => lastError || health).join()
      if (states !== 'up,up,up,up,up,up') throw new Error(states)
      return true
    }
    await until(areUp, { what: 'six targets', timeoutMs: 90_000 })
  })

test("a container's log is linked while the pod exists", async () => {
  const files = '/var/log/containers/prometheus_default_c-*.log /var/log/pods/default_prometheus_*/c/0.log'
  const count = () => fleet.on('m1', `grep -l "Starting Prometheus" ${files} | wc -l`)
  await until(async () => (await count()).trim() === '2', { what: 'both links', timeoutMs: 60_000 })
  await fleet.product.admin.delete(Pod, 'prometheus', IN_DEFAULT)
  const left = () => fleet.on('m1', 'find /var/log/pods /var/log/containers -mindepth 1')
  await until(async () => (await left()).trim() === '', { what: 'the links to be removed', timeoutMs: 60_000 })
})

test.run()
