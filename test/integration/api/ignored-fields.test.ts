/** The warnings for ignored fields and for kinds that are only stored, as a client of the API server sees them. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FIELD_ROWS } from '../../../bin/scripts/kubernetes-fields.ts'
import { CORE_KINDS } from '../../../crds/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type ApiResponse, type Json, MERGE } from '../../support/api/raw-api.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import {
  CLAIM_EXAMPLES,
  claimSpec,
  container,
  inVolume,
  OBJECT_EXAMPLES,
  POD_EXAMPLES,
  podSpec,
} from './ignored-field-examples.ts'

const test = suite('warnings for ignored fields')

let api: TestServer
test.before(async () => {
  api = await startTestServer()
  await registerSimulatedMachine(api.admin, 'm1', {})
})
test.after(async () => api[Symbol.asyncDispose]())

function warningsIn({ code, text, headers }: ApiResponse): string[] {
  assert.ok(code < 300, text)
  const quoted = String(headers.warning ?? '').matchAll(/299 - ("(?:[^"\\]|\\.)*")/g)
  return Array.from(quoted, ([, warning = '']) => JSON.parse(warning))
}

function collectionOf(name: string): string {
  const found = CORE_KINDS.find(({ kind }) => kind === name)
  assert.ok(found, name)
  const { group, apiVersion, scope, plural } = found
  return `/${group ? 'apis' : 'api'}/${apiVersion}${scope === 'Namespaced' ? '/namespaces/default' : ''}/${plural}`
}

async function create(kind: string, object: Json, query = ''): Promise<string[]> {
  const body = { ...object, metadata: { generateName: 'example-', ...object.metadata } }
  return warningsIn(await api.request('POST', `${collectionOf(kind)}?fieldValidation=Strict${query}`, { body }))
}

const dryRun = (kind: string, object: Json) => create(kind, object, '&dryRun=All')

const labels = { app: 'example' }
const template = (spec: Json) => ({ metadata: { labels }, spec })
const workload = (spec: Json) => ({ spec: { selector: { matchLabels: labels }, template: template(spec) } })
const job = (spec: Json) => ({ spec: { template: template({ restartPolicy: 'OnFailure', ...spec }) } })

/** For each kind with a pod spec: its path, and the object around it. */
const POD_SPEC_OWNERS: Readonly<Record<string, readonly [string, (spec: Json) => Json]>> = {
  Pod: ['spec', (spec) => ({ spec })],
  PodTemplate: ['template.spec', (spec) => ({ template: template(spec) })],
  Deployment: ['spec.template.spec', workload],
  ReplicaSet: ['spec.template.spec', workload],
  StatefulSet: ['spec.template.spec', workload],
  DaemonSet: ['spec.template.spec', workload],
  ReplicationController: ['spec.template.spec', (spec) => ({ spec: { template: template(spec) } })],
  Job: ['spec.template.spec', job],
  CronJob: [
    'spec.jobTemplate.spec.template.spec',
    (spec) => ({ spec: { schedule: '@daily', jobTemplate: job(spec) } }),
  ],
}

type Placement = readonly [kind: string, pathPrefix: string, object: Json]

function placePodSpec(spec: Json): Placement[] {
  return Object.entries(POD_SPEC_OWNERS).map(([kind, [path, wrap]]) => [kind, path, wrap(spec)])
}

function placeClaimTemplate(claim: Json): Placement[] {
  const volumeClaimTemplates = [{ ...claim, metadata: { ...claim.metadata, name: 'data' } }]
  return [
    ['StatefulSet', 'spec.volumeClaimTemplates[0]', { spec: { ...workload(podSpec()).spec, volumeClaimTemplates } }],
    ...placePodSpec(inVolume({ ephemeral: { volumeClaimTemplate: claim } })),
  ]
}

/** Every object in which an example of the section can occur. */
function place(section: string, example: Json): Placement[] {
  if (section in POD_EXAMPLES) return placePodSpec(example)
  if (section === 'Claim template') return placeClaimTemplate(example)
  if (section === 'Claim spec') return [['PersistentVolumeClaim', 'spec', example], ...placeClaimTemplate(example)]
  return [[section, '', example]]
}

const EXAMPLES = { ...POD_EXAMPLES, ...CLAIM_EXAMPLES, ...OBJECT_EXAMPLES }

for (const { section, path, field } of FIELD_ROWS)
  for (const [index, { values = 'any value', consequence }] of (field.limitations ?? []).entries())
    test(`${section}: ${path} causes a warning for ${values}`, async () => {
      const example = EXAMPLES[section]?.[path]?.[index]
      assert.ok(example, 'add an example to ignored-field-examples.ts')
      for (const [kind, prefix, object] of place(section, example)) {
        const warnings = await create(kind, object)
        const isExpected = (warning: string) => {
          const [where = ''] = warning.split(': ')
          return (
            where.startsWith(prefix) &&
            where.replace(/\[[^[\]]*\]/g, '').endsWith(path) &&
            warning.endsWith(consequence)
          )
        }
        assert.is(warnings.filter(isExpected).length, 1, `${kind}: ${warnings.join('\n')}`)
      }
    })

const CSI = inVolume({ csi: { driver: 'secrets.example.com' } })
const CSI_WARNING = 'spec.template.spec.volumes[0].csi: not supported: containers that mount it will not start'

test('create, update, patch and apply return the warning, and a write to the status does not', async () => {
  const path = `${collectionOf('Deployment')}/verbs`
  const body = { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'verbs' }, ...workload(CSI) }
  const send = async (method: string, suffix: string, sent: Json, type?: string) =>
    warningsIn(await api.request(method, path + suffix, { body: sent, ...(type && { type }) }))
  assert.equal(await create('Deployment', body), [CSI_WARNING])
  assert.equal(await send('PUT', '', body), [CSI_WARNING])
  assert.equal(await send('PATCH', '', { spec: { replicas: 2 } }, MERGE), [CSI_WARNING])
  assert.equal(await send('PATCH', '?fieldManager=test', body, 'application/apply-patch+yaml'), [CSI_WARNING])
  assert.equal(await send('PATCH', '/status', { status: { replicas: 1 } }, MERGE), [])
})

test('an ephemeral container causes a warning when it is added', async () => {
  await create('Pod', { metadata: { name: 'debugged' }, spec: podSpec() })
  const securityContext = { seccompProfile: { type: 'Localhost', localhostProfile: 'debug.json' } }
  const body = { spec: { ephemeralContainers: [container({ name: 'debug', securityContext })] } }
  const path = `${collectionOf('Pod')}/debugged/ephemeralcontainers`
  assert.equal(warningsIn(await api.request('PATCH', path, { body, type: MERGE })), [
    'spec.ephemeralContainers[0].securityContext.seccompProfile.type: Localhost is not supported: containers with this profile will not start; use RuntimeDefault',
  ])
})

test('a warning names the entry of a map or list', async () => {
  const resources = { requests: { cpu: '1', 'hugepages-1Gi': '1Gi', 'hugepages-2Mi': '0' } }
  assert.equal(await create('Pod', { spec: podSpec({ containers: [container({ resources })] }) }), [
    'spec.containers[0].resources.requests[hugepages-1Gi]: a huge page resource is not supported: huge pages are neither reserved nor limited',
  ])
  assert.equal(
    await create('Service', { spec: { ports: [{ port: 80 }], externalIPs: ['192.0.2.1', '2001:db8::1'] } }),
    ['spec.externalIPs[1]: an IPv6 address is not supported: the address forwards no traffic'],
  )
})

test('a field that keeps the pod from starting is reported even if there are too many warnings', async () => {
  const readinessProbe = { tcpSocket: { port: 80 }, terminationGracePeriodSeconds: 1 }
  const containers = Array.from({ length: 60 }, (_, index) => container({ name: `c${index}`, readinessProbe }))
  const [first] = await create('Pod', { spec: { containers, hostUsers: false } })
  assert.match(first ?? '', /^spec\.hostUsers: false is not supported: the pod will not start/)
})

const BLOCKED: readonly (readonly [path: string, spec: Json])[] = [
  ['hostUsers', podSpec({ hostUsers: false })],
  ['volumes[0].image', inVolume({ image: { reference: 'model:1' } })],
  ['resourceClaims', podSpec({ resourceClaims: [{ name: 'gpu', resourceClaimName: 'gpu' }] })],
]

for (const [path, spec] of BLOCKED)
  test(`a dry run predicts that a pod with ${path} waits`, async () => {
    const ofPod = await dryRun('Pod', { metadata: { name: 'blocked' }, spec })
    assert.match(ofPod[0] ?? '', `spec.${path}: `)
    assert.equal(ofPod.slice(1), [`pod blocked would wait because of spec.${path}`])
    const ofDeployment = await dryRun('Deployment', workload(spec))
    assert.equal(ofDeployment.slice(1), [`new pods would wait because of spec.template.spec.${path}`])
  })

test('a dry run predicts the start of a pod that does not mount its unsupported volume', async () => {
  const spec = podSpec({ volumes: [{ name: 'v', image: { reference: 'model:1' } }] })
  assert.equal((await dryRun('Pod', { metadata: { name: 'free' }, spec })).slice(1), ['would start pod free on m1'])
})

/** The values that charts commonly render. */
const ORDINARY_POD = podSpec({
  hostUsers: true,
  os: { name: 'linux' },
  resourceClaims: [],
  securityContext: {
    fsGroup: 1001,
    fsGroupChangePolicy: 'Always',
    supplementalGroups: [],
    supplementalGroupsPolicy: 'Merge',
    sysctls: [{ name: 'net.ipv4.ip_unprivileged_port_start', value: '0' }],
    seccompProfile: { type: 'RuntimeDefault' },
    windowsOptions: { hostProcess: false },
  },
  affinity: {
    podAntiAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: [
        { topologyKey: 'zone', labelSelector: {}, namespaceSelector: {} },
      ],
    },
  },
  topologySpreadConstraints: [
    { maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule', nodeTaintsPolicy: 'Honor' },
  ],
  initContainers: [container({ name: 'proxy', restartPolicy: 'Always', readinessProbe: { tcpSocket: { port: 80 } } })],
  containers: [
    container({
      ports: [{ containerPort: 80, hostPort: 8080 }],
      resources: {
        limits: { cpu: '1', memory: '1Gi', 'ephemeral-storage': '2Gi', 'example.com/gpu': '1' },
        claims: [],
      },
      securityContext: { seLinuxOptions: {}, procMount: 'Default', capabilities: { drop: ['ALL'] } },
      volumeDevices: [],
      volumeMounts: [{ name: 'shm', mountPath: '/dev/shm', mountPropagation: 'None' }],
    }),
  ],
  volumes: [
    { name: 'shm', emptyDir: { medium: 'Memory' } },
    { name: 'tmp', emptyDir: { medium: '' } },
  ],
})

const SCTP = [{ port: 80, protocol: 'SCTP' }]
const FILTERED = { type: 'LoadBalancer', ports: [{ port: 8081 }], loadBalancerSourceRanges: ['192.0.2.0/24'] }
const ORDINARY: readonly (readonly [kind: string, spec: Json])[] = [
  [
    'Service',
    { ...FILTERED, loadBalancerSourceRanges: [], loadBalancerIP: '', healthCheckNodePort: 0, externalIPs: [] },
  ],
  ['Service', { ...FILTERED, loadBalancerClass: 'example.com/lb', loadBalancerIP: '192.0.2.1' }],
  ['Service', { ports: [{ port: 80 }], ipFamilyPolicy: 'PreferDualStack', trafficDistribution: 'PreferClose' }],
  ['Service', { clusterIP: 'None', ports: SCTP }],
  ['PersistentVolumeClaim', claimSpec({ volumeMode: 'Filesystem', volumeAttributesClassName: '', dataSource: {} })],
  ['PersistentVolumeClaim', claimSpec({ accessModes: ['ReadWriteMany'], storageClassName: 'nfs' })],
]

test('default and harmless values cause no warning', async () => {
  for (const [kind, , object] of placePodSpec(ORDINARY_POD))
    if (kind !== 'PodTemplate') assert.equal(await create(kind, object), [], kind)
  for (const [kind, spec] of ORDINARY) assert.equal(await create(kind, { spec }), [], JSON.stringify(spec))
})

test("a pod's setting causes no warning if every container overrides it", async () => {
  const securityContext = { seccompProfile: { type: 'RuntimeDefault' }, runAsGroup: 1 }
  const ofPod = { seccompProfile: { type: 'Localhost', localhostProfile: 'a' }, supplementalGroupsPolicy: 'Strict' }
  assert.equal(
    await create('Pod', { spec: { securityContext: ofPod, containers: [container({ securityContext })] } }),
    [],
  )
})

test('the annotation for source ranges is refused if the ports would open to other clients', async () => {
  const restrictTo = (ranges: string, loadBalancerClass?: string): Json => ({
    metadata: { name: 'ranges', annotations: { 'service.beta.kubernetes.io/load-balancer-source-ranges': ranges } },
    spec: { type: 'LoadBalancer', loadBalancerClass, ports: [{ port: 5432 }] },
  })
  const refusal = await api.request('POST', collectionOf('Service'), { body: restrictTo('192.0.2.0/24') })
  assert.is(refusal.code, 403)
  assert.equal(await dryRun('Service', restrictTo('::/0, 0.0.0.0/0')), [])
  assert.equal(await dryRun('Service', restrictTo('192.0.2.0/24', 'example.com/lb')), [])
})

test.run()
