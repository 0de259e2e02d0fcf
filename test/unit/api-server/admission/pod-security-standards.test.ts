/** The expected messages are those of kube-apiserver 1.34 for the same pods. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { evaluate } from '../../../../api-server/admission/pod-security/evaluate.ts'
import { policyOf, standardText } from '../../../../api-server/admission/pod-security/policy.ts'
import { PodSpec } from '../../../../crds/kubernetes/pod/spec.ts'

const test = suite('Pod Security Standards')

const LABEL = 'pod-security.kubernetes.io/'
const HARDENED = {
  runAsNonRoot: true,
  allowPrivilegeEscalation: false,
  capabilities: { drop: ['ALL'] },
  seccompProfile: { type: 'RuntimeDefault' },
}

interface Changes {
  readonly spec?: object
  readonly container?: object
  readonly context?: object
  readonly annotations?: Record<string, string>
}

/** The failures of a hardened pod with `changes`, under a standard such as `baseline:v1.30`. */
function failures(standard: string, { spec, container, context, annotations = {} }: Changes): string[] {
  const [level = '', version = 'latest'] = standard.split(':')
  const { enforce } = policyOf({ [`${LABEL}enforce`]: level, [`${LABEL}enforce-version`]: version })
  const containers = [{ name: 'c', securityContext: { ...HARDENED, ...context }, ...container }]
  const pod = { metadata: { annotations }, spec: PodSpec.parse({ containers, ...spec }) }
  return evaluate(enforce, pod).map(({ reason, detail }) => `${reason} (${detail})`)
}

const sysctl = (name: string): Changes => ({ spec: { securityContext: { sysctls: [{ name, value: '1' }] } } })
const privileged = (name: string) => [{ name, securityContext: { ...HARDENED, privileged: true } }]
const PROBE_HOST: Changes = { container: { lifecycle: { preStop: { httpGet: { host: 'db', port: 80 } } } } }

const BASELINE: readonly (readonly [Changes, string])[] = [
  [
    { spec: { hostNetwork: true, hostPID: true, hostIPC: true } },
    'host namespaces (hostNetwork=true, hostPID=true, hostIPC=true)',
  ],
  [
    { spec: { initContainers: privileged('i'), ephemeralContainers: privileged('e') } },
    'privileged (containers "i", "e" must not set securityContext.privileged=true)',
  ],
  [
    { context: { capabilities: { add: ['CHOWN', 'CAP_CHOWN', 'SYS_ADMIN'] } } },
    'non-default capabilities (container "c" must not include "CAP_CHOWN", "SYS_ADMIN" in securityContext.capabilities.add)',
  ],
  [{ spec: { volumes: [{ name: 'v', hostPath: { path: '/' } }] } }, 'hostPath volumes (volume "v")'],
  [{ container: { ports: [{ containerPort: 80, hostPort: 80 }] } }, 'hostPort (container "c" uses hostPort 80)'],
  [PROBE_HOST, 'probe or lifecycle host (container "c" uses probe or lifecycle host "db")'],
  [
    { context: { procMount: 'Unmasked' } },
    'procMount (container "c" must not set securityContext.procMount to "Unmasked")',
  ],
  [
    { spec: { securityContext: { appArmorProfile: { type: 'Unconfined' } } } },
    'forbidden AppArmor profile (pod must not set AppArmor profile type to "Unconfined")',
  ],
  [
    { annotations: { 'container.apparmor.security.beta.kubernetes.io/c': 'unconfined' } },
    'forbidden AppArmor profile (annotation must not set AppArmor profile type to "container.apparmor.security.beta.kubernetes.io/c="unconfined"")',
  ],
  [
    { context: { seLinuxOptions: { type: 'spc_t', user: 'u' } } },
    'seLinuxOptions (container "c" set forbidden securityContext.seLinuxOptions: type "spc_t"; user may not be set)',
  ],
  [
    { context: { seccompProfile: { type: 'Unconfined' } } },
    'seccompProfile (container "c" must not set securityContext.seccompProfile.type to "Unconfined")',
  ],
  [sysctl('kernel.msgmax'), 'forbidden sysctls (kernel.msgmax)'],
  [
    { context: { windowsOptions: { hostProcess: true } } },
    'hostProcess (container "c" must not set securityContext.windowsOptions.hostProcess=true)',
  ],
]

for (const [changes, message] of BASELINE)
  test(`baseline and restricted forbid: ${message}`, () => {
    assert.equal(failures('baseline', changes), [message])
    assert.is(failures('restricted', changes).length, 1)
    assert.equal(failures('privileged', changes), [])
  })

const RESTRICTED: readonly (readonly [Changes, string])[] = [
  [
    { context: { allowPrivilegeEscalation: undefined } },
    'allowPrivilegeEscalation != false (container "c" must set securityContext.allowPrivilegeEscalation=false)',
  ],
  [
    { context: { capabilities: { add: ['CHOWN', 'NET_BIND_SERVICE'] } } },
    'unrestricted capabilities (container "c" must set securityContext.capabilities.drop=["ALL"]; container "c" must not include "CHOWN" in securityContext.capabilities.add)',
  ],
  [
    { spec: { volumes: [{ name: 'v', nfs: { server: 'a', path: '/' } }] } },
    'restricted volume types (volume "v" uses restricted volume type "nfs")',
  ],
  [
    { context: { runAsNonRoot: undefined } },
    'runAsNonRoot != true (pod or container "c" must set securityContext.runAsNonRoot=true)',
  ],
  [
    { spec: { securityContext: { runAsNonRoot: false } } },
    'runAsNonRoot != true (pod must not set securityContext.runAsNonRoot=false)',
  ],
  [{ context: { runAsUser: 0 } }, 'runAsUser=0 (container "c" must not set runAsUser=0)'],
  [
    { context: { seccompProfile: undefined } },
    'seccompProfile (pod or container "c" must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost")',
  ],
]

for (const [changes, message] of RESTRICTED)
  test(`only restricted forbids: ${message}`, () => {
    assert.equal(failures('restricted', changes), [message])
    assert.equal(failures('baseline', changes), [])
  })

test("containers inherit the pod's user and seccomp settings", () => {
  const { runAsNonRoot, seccompProfile, ...own } = HARDENED
  const spec = { securityContext: { runAsNonRoot, seccompProfile } }
  assert.equal(failures('restricted', { spec, container: { securityContext: own } }), [])
})

test('unlike in Kubernetes, claiming to be a Windows pod lifts no restriction', () => {
  const changes = { spec: { os: { name: 'windows' } }, context: { capabilities: undefined } }
  assert.is(failures('restricted', changes).length, 1)
})

test('a pinned version applies the rules of that version', () => {
  const cases: readonly (readonly [Changes, passes: string, fails: string])[] = [
    [{ context: { allowPrivilegeEscalation: true } }, 'restricted:v1.7', 'restricted:v1.8'],
    [{ context: { seccompProfile: { type: 'Unconfined' } } }, 'baseline:v1.18', 'baseline:v1.19'],
    [{ annotations: { 'seccomp.security.alpha.kubernetes.io/pod': 'unconfined' } }, 'baseline:v1.19', 'baseline:v1.18'],
    [{ context: { capabilities: undefined } }, 'restricted:v1.21', 'restricted:v1.22'],
    [{ context: { runAsUser: 0 } }, 'restricted:v1.22', 'restricted:v1.23'],
    [sysctl('net.ipv4.tcp_keepalive_time'), 'baseline:v1.29', 'baseline:v1.28'],
    [{ context: { seLinuxOptions: { type: 'container_engine_t' } } }, 'baseline:v1.31', 'baseline:v1.30'],
    [PROBE_HOST, 'baseline:v1.33', 'baseline:v1.99'],
  ]
  for (const [changes, passes, fails] of cases)
    assert.equal([failures(passes, changes).length, failures(fails, changes).length], [0, 1], fails)
})

test('a stored invalid enforce label fails closed, and warn follows enforce unless it is set', () => {
  const parsed = (labels: Record<string, string>) => {
    const policy = policyOf(Object.fromEntries(Object.entries(labels).map(([key, value]) => [LABEL + key, value])))
    return [policy.enforce, policy.warn, policy.audit].map(standardText)
  }
  const open = 'privileged:latest'
  assert.equal(parsed({ enforce: 'restrictd', 'enforce-version': '1.2', audit: 'x' }), [
    'restricted:latest',
    open,
    open,
  ])
  assert.equal(parsed({ enforce: 'baseline', 'enforce-version': 'v1.30' }), ['baseline:v1.30', 'baseline:v1.30', open])
  assert.equal(parsed({ enforce: 'baseline', warn: 'privileged' }), ['baseline:latest', open, open])
})

test('the restricted standard rejects root in the annotation that names the user', () => {
  const asUser = (user: string): Changes => ({ annotations: { 'flotilla.dev/run-as-user': user } })
  for (const user of ['root', '0', '00:1000', 'root:users']) {
    assert.match(failures('restricted', asUser(user)).join(), /^runAsUser=0 \(pod must not set annotation/)
    assert.equal(failures('baseline', asUser(user)), [])
  }
  assert.equal(failures('restricted', asUser('1000:0')), [])
})

test.run()
