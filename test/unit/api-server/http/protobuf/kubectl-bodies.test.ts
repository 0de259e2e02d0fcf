import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeProtobuf, refuseProtobuf } from '../../../../../api-server/http/protobuf/index.ts'
import { StatusError } from '../../../../../api-server/registry/errors.ts'
import recorded from '../../../../fixtures/protobuf/kubectl-1.32.json' with { type: 'json' }
import pod from '../../../../fixtures/protobuf/pod.json' with { type: 'json' }

/** What kubectl 1.32 sent for each command, byte for byte. */
const bodyOf = (name: keyof typeof recorded) => Buffer.from(recorded[name].base64, 'base64')

const RBAC = 'rbac.authorization.k8s.io'
const USER = { kind: 'User', apiGroup: RBAC, name: 'ann' }
const REVIEW = { apiVersion: 'authorization.k8s.io/v1' }

const web = (name: string) => ({ metadata: { name, labels: { app: name } }, selector: { app: name } })
const service = (name: string, spec: object) => {
  const { metadata, selector } = web(name)
  return { apiVersion: 'v1', kind: 'Service', metadata, spec: { selector, ...spec } }
}

const MEANT: Partial<Record<keyof typeof recorded, object>> = {
  namespace: { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'team-a' } },
  configmap: {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'settings' },
    data: { color: 'blue', empty: '' },
  },
  'secret-generic': {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: 'login' },
    data: { user: 'YWRtaW4=', password: 'czNjcmV0' },
  },
  serviceaccount: { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { name: 'robot' } },
  'service-clusterip': service('web', {
    type: 'ClusterIP',
    ports: [{ name: '80-8080', protocol: 'TCP', port: 80, targetPort: 8080 }],
  }),
  'service-clusterip-headless': service('quiet', { type: 'ClusterIP', clusterIP: 'None' }),
  'service-nodeport': service('outside', {
    type: 'NodePort',
    ports: [{ name: '80-http', protocol: 'TCP', port: 80, targetPort: 'http', nodePort: 30080 }],
  }),
  'service-loadbalancer': service('balanced', {
    type: 'LoadBalancer',
    ports: [{ name: '443-8443', protocol: 'TCP', port: 443, targetPort: 8443 }],
  }),
  'service-externalname': service('elsewhere', { type: 'ExternalName', externalName: 'example.com' }),
  role: {
    apiVersion: `${RBAC}/v1`,
    kind: 'Role',
    metadata: { name: 'reader' },
    rules: [
      { verbs: ['get', 'list'], apiGroups: [''], resources: ['pods'], resourceNames: ['web'] },
      { verbs: ['get', 'list'], apiGroups: ['apps'], resources: ['deployments'], resourceNames: ['web'] },
    ],
  },
  clusterrole: {
    apiVersion: `${RBAC}/v1`,
    kind: 'ClusterRole',
    metadata: { name: 'watcher' },
    rules: [{ verbs: ['get', 'watch'], apiGroups: [''], resources: ['nodes'] }],
  },
  'clusterrole-paths': {
    apiVersion: `${RBAC}/v1`,
    kind: 'ClusterRole',
    metadata: { name: 'prober' },
    rules: [{ verbs: ['get'], nonResourceURLs: ['/healthz'] }],
  },
  'clusterrole-aggregated': {
    apiVersion: `${RBAC}/v1`,
    kind: 'ClusterRole',
    metadata: { name: 'sum' },
    aggregationRule: { clusterRoleSelectors: [{ matchLabels: { part: 'yes' } }] },
  },
  rolebinding: {
    apiVersion: `${RBAC}/v1`,
    kind: 'RoleBinding',
    metadata: { name: 'readers' },
    roleRef: { apiGroup: RBAC, kind: 'Role', name: 'reader' },
    subjects: [
      USER,
      { kind: 'Group', apiGroup: RBAC, name: 'ops' },
      { kind: 'ServiceAccount', name: 'robot', namespace: 'default' },
    ],
  },
  clusterrolebinding: {
    apiVersion: `${RBAC}/v1`,
    kind: 'ClusterRoleBinding',
    metadata: { name: 'watchers' },
    roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'watcher' },
    subjects: [USER],
  },
  'pdb-min': {
    apiVersion: 'policy/v1',
    kind: 'PodDisruptionBudget',
    metadata: { name: 'keep' },
    spec: { minAvailable: 2, selector: { matchLabels: { app: 'web' } } },
  },
  'pdb-max': {
    apiVersion: 'policy/v1',
    kind: 'PodDisruptionBudget',
    metadata: { name: 'lose' },
    spec: { maxUnavailable: '25%', selector: { matchLabels: { app: 'web' } } },
  },
  'can-i': {
    ...REVIEW,
    kind: 'SelfSubjectAccessReview',
    spec: {
      resourceAttributes: { namespace: 'team-a', verb: 'get', resource: 'pods', subresource: 'log', name: 'web' },
    },
  },
  'can-i-path': {
    ...REVIEW,
    kind: 'SelfSubjectAccessReview',
    spec: { nonResourceAttributes: { path: '/healthz', verb: 'get' } },
  },
  'can-i-list': { ...REVIEW, kind: 'SelfSubjectRulesReview', spec: { namespace: 'team-a' } },
  token: { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', spec: { expirationSeconds: 3600 } },
  whoami: { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview' },
  quota: {
    apiVersion: 'v1',
    kind: 'ResourceQuota',
    metadata: { name: 'small' },
    spec: { hard: { cpu: '1', pods: '2' } },
  },
  deployment: {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'web', labels: { app: 'web' } },
    spec: {
      replicas: 1,
      selector: { matchLabels: { app: 'web' } },
      template: { metadata: { labels: { app: 'web' } }, spec: { containers: [{ name: 'nginx', image: 'nginx' }] } },
    },
  },
  job: {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: { name: 'once' },
    spec: {
      template: {
        spec: { containers: [{ name: 'once', image: 'busybox', command: ['echo', 'hi'] }], restartPolicy: 'Never' },
      },
    },
  },
  cronjob: {
    apiVersion: 'batch/v1',
    kind: 'CronJob',
    metadata: { name: 'often' },
    spec: {
      schedule: '@hourly',
      jobTemplate: {
        metadata: { name: 'often' },
        spec: {
          template: {
            spec: {
              containers: [{ name: 'often', image: 'busybox', command: ['echo', 'hi'] }],
              restartPolicy: 'OnFailure',
            },
          },
        },
      },
    },
  },
  ingress: {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { name: 'door' },
    spec: {
      rules: [
        {
          host: 'example.com',
          http: {
            paths: [{ path: '/', backend: { service: { name: 'web', port: { number: 80 } } }, pathType: 'Exact' }],
          },
        },
      ],
    },
  },
  priorityclass: {
    apiVersion: 'scheduling.k8s.io/v1',
    kind: 'PriorityClass',
    metadata: { name: 'high' },
    value: 10,
    preemptionPolicy: 'PreemptLowerPriority',
  },
  autoscale: {
    apiVersion: 'autoscaling/v1',
    kind: 'HorizontalPodAutoscaler',
    metadata: { name: 'web' },
    spec: { scaleTargetRef: { kind: 'Deployment', name: 'web', apiVersion: 'apps/v1' }, maxReplicas: 3 },
  },
}

const bodies = suite('protobuf bodies from kubectl 1.32')

for (const [name, meant] of Object.entries(MEANT))
  bodies(`${recorded[name as keyof typeof recorded].command} is decoded correctly`, () => {
    // As in JSON, kubectl sends the zero values of a status's required fields.
    const { status: _status, ...object } = decodeProtobuf(bodyOf(name as keyof typeof recorded))
    assert.equal(object, meant)
  })

bodies('a pod is decoded with every supported field', () => {
  assert.equal(decodeProtobuf(Buffer.from(pod.base64, 'base64')), pod.means)
})

bodies('an unknown kind is rejected by name', () => {
  const sent = bodyOf('token').toString('latin1').replace('TokenRequest', 'TokenBequest')
  const body = Buffer.from(sent, 'latin1')
  const kind = 'TokenBequest (authentication.k8s.io/v1)'
  const refusal = refuseProtobuf(body)
  assert.is(refusal.status.code, 415)
  assert.match(refusal.message, kind)
  assert.throws(
    () => decodeProtobuf(body),
    (error: unknown) => error instanceof StatusError && error.status.code === 415 && error.message.includes(kind),
  )
})

bodies('every recorded command is tested', () => {
  assert.equal(Object.keys({ ...MEANT, 'secret-docker-registry': {} }).sort(), Object.keys(recorded).sort())
  assert.is(decodeProtobuf(bodyOf('secret-docker-registry')).type, 'kubernetes.io/dockerconfigjson')
})

bodies.run()
