/** For each rule, a fleet in which exactly the objects whose name starts with "affected" must be named. */
import { parse } from 'yaml'
import type { Source } from '../../../../../bin/cli/upgrade/preflight/rule.ts'

export type Lists = Partial<Record<Source, object[]>>

/** `fields` and `metadata` are the contents of YAML mappings. */
function object(name: string, fields = '', metadata = 'namespace: default'): object {
  return { ...parse(`{${fields}}`), metadata: { name, uid: name, ...parse(`{${metadata}}`) } }
}

const ownedBy = (uid: string): string => `namespace: default, ownerReferences: [{uid: ${uid}, controller: true}]`
const template = (spec: string): string => `template: {metadata: {labels: {app: web}}, spec: {containers: [], ${spec}}}`
const workload = (name: string, spec: string): object => object(name, `spec: {${template(spec)}}`)
const pod = (name: string, spec: string, metadata?: string): object =>
  object(name, `spec: {containers: [], ${spec}}`, metadata)
const ready = (type: string, status: string): string => `{type: ${type}, status: '${status}'}`
const conditions = (...list: string[]): string => `status: {conditions: [${list.join(', ')}]}`
const role = (name: string, resources: string, metadata?: string): object =>
  object(name, `rules: [{apiGroups: [flotilla.dev], resources: [${resources}], verbs: [create, list]}]`, metadata)

/** A Deployment with the first pod spec, its own pod, a running and a finished Job, and a Deployment with the second. */
function workloads(affected: string, unaffected: string): Lists {
  return {
    deployments: [workload('affected', affected), workload('other', unaffected)],
    jobs: [
      workload('affected', affected),
      object('finished', `spec: {${template(affected)}}, ${conditions(ready('Complete', 'True'))}`),
    ],
    pods: [pod('owned', affected, ownedBy('affected'))],
  }
}

function ingress(name: string, annotations: string, metadata = 'namespace: default', host = name): object {
  const paths = '[{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]'
  const spec = `spec: {ingressClassName: flotilla, rules: [{host: ${host}.example, http: {paths: ${paths}}}]}`
  return object(name, spec, `${metadata}, annotations: {${annotations}}`)
}

function withClass(...ingresses: object[]): Lists {
  return { ingresses, ingressClasses: [object('flotilla', 'spec: {controller: flotilla.dev/ingress}', '')] }
}

const NGINX = 'nginx.ingress.kubernetes.io'
const STATE = 'content: "[Service]\\nStateDirectory=db\\n"'
const COMPOSE_WORKLOAD = object(
  'web',
  '',
  'namespace: affected, labels: {app.kubernetes.io/managed-by: flotilla-compose}',
)
const ISOLATION = 'labels: {flotilla.dev/isolation: namespace}'
const PORT_80 = 'spec: {type: LoadBalancer, ports: [{port: 80}]}'
const ONE_OF_TWO = `spec: {replicas: 2, ${template('')}}, status: {readyReplicas: 1}`
const PROBED = 'spec: {content: "", readinessProbe: {tcpSocket: {port: 80}}}'
const WEB_SELECTOR = 'selector: {matchLabels: {app: web}}'

/** By the beginning of the rule's subject. */
export const CASES: Readonly<Record<string, Lists>> = {
  'ownerless pods on machines': {
    machines: [object('m1', 'spec: {taints: [{key: db, effect: NoExecute}]}')],
    pods: [
      pod('affected', 'nodeName: m1'),
      pod('tolerant', 'nodeName: m1, tolerations: [{operator: Exists}]'),
      pod('affected-later', 'nodeName: m1, tolerations: [{operator: Exists, tolerationSeconds: 60}]'),
      pod('any-effect', 'nodeName: m1, tolerations: [{key: db, effect: ""}]'),
      pod('owned', 'nodeName: m1', ownedBy('web')),
      pod('elsewhere', 'nodeName: m2'),
    ],
  },
  'DaemonSets with pods': {
    machines: [object('m1', '', 'labels: {disk: ssd}')],
    daemonSets: [workload('affected', 'nodeSelector: {disk: hdd}'), workload('other', 'nodeSelector: {disk: ssd}')],
    pods: [pod('a', 'nodeName: m1', ownedBy('affected')), pod('b', 'nodeName: m1', ownedBy('other'))],
  },
  'ownerless objects': {
    deployments: [object('web', `spec: {${WEB_SELECTOR}}`)],
    replicaSets: [object('affected-set', `spec: {${WEB_SELECTOR}}`, 'namespace: default, labels: {app: web}')],
    pods: [
      pod('affected', '', 'namespace: default, labels: {app: web}'),
      pod('foreign', '', 'namespace: shop, labels: {app: web}'),
      pod('unlabeled', ''),
    ],
  },
  'pending pods': {
    pods: [
      pod('affected', 'priority: 10'),
      pod('polite', 'priority: 10, preemptionPolicy: Never'),
      pod('placed', 'priority: 10, nodeName: m1'),
      pod('plain', 'priority: 0'),
    ],
  },
  'Units that do not declare': {
    services: [object('web', 'spec: {selector: {app: web}, ports: [{targetPort: 80, protocol: TCP}]}')],
    units: [
      object('affected.service', 'spec: {content: ""}', 'labels: {app: web}'),
      object('declared.service', 'spec: {content: "", ports: [{port: 80, protocol: TCP}]}', 'labels: {app: web}'),
      object('unselected.service', 'spec: {content: ""}', ''),
    ],
  },
  'endpoints and external IPs': {
    services: [
      object('affected', 'spec: {externalIPs: [169.254.0.1]}'),
      object('kubernetes', 'spec: {externalIPs: [192.0.2.1]}'),
    ],
    endpoints: ['affected', 'kubernetes'].map((name) => object(name, 'subsets: [{addresses: [{ip: 127.0.0.1}]}]')),
    endpointSlices: [
      object(
        'affected',
        'endpoints: [{addresses: [0.0.0.0]}]',
        'namespace: default, labels: {kubernetes.io/service-name: affected}',
      ),
    ],
  },
  'Secrets for ServiceAccount': { tokenSecrets: [object('affected')] },
  RoleBindings: {
    clusterRoles: [role('edit', 'units'), object('view', 'rules: [{verbs: [get]}]')],
    roleBindings: [
      object('affected', 'roleRef: {kind: ClusterRole, name: edit}'),
      object('reader', 'roleRef: {kind: ClusterRole, name: view}'),
      object('tenant', 'roleRef: {kind: ClusterRole, name: edit}', 'namespace: shop'),
    ],
  },
  UpdatePolicies: {
    machines: [object('m1')],
    updatePolicies: [
      object('affected', 'spec: {stages: [{machineSelector: {matchLabels: {kubernetes.io/hostname: m1}}}]}'),
      object('other', 'spec: {machineSelector: {matchLabels: {zone: a}}}'),
    ],
  },
  'workloads with fsGroup': workloads(
    'securityContext: {fsGroup: 0}, volumes: [{persistentVolumeClaim: {}}]',
    'securityContext: {fsGroup: 0}, volumes: [{emptyDir: {}}]',
  ),
  'workloads with an unsafe sysctl': workloads(
    'securityContext: {sysctls: [{name: net.core.somaxconn}]}',
    'securityContext: {sysctls: [{name: net/ipv4/tcp_syncookies}]}',
  ),
  'workloads whose RuntimeClass': {
    ...workloads('runtimeClassName: kata', 'runtimeClassName: gvisor'),
    runtimeClasses: [object('gvisor')],
  },
  'workloads that request an extended': workloads(
    "initContainers: [{resources: {limits: {example.com/gpu: '1'}}}]",
    "initContainers: [{resources: {limits: {cpu: '1'}}}]",
  ),
  'workloads with a volume': workloads('volumes: [{rbd: {}}]', 'volumes: [{nfs: {}}]'),
  'Ingresses with an unsupported': withClass(
    ingress('affected', `${NGINX}/mirror-target: 'https://copy.example'`),
    ingress('other', `${NGINX}/proxy-buffering: 'on'`),
  ),
  'Ingresses with annotations': withClass(
    ingress('affected', `${NGINX}/rewrite-target: /shop`),
    ingress('other', `${NGINX}/proxy-body-size: 8m`),
  ),
  'Ingresses that answer 503': withClass(
    ingress('affected', `${NGINX}/configuration-snippet: 'proxy_set_header Upgrade $http_upgrade;'`),
    ingress('blocked', `${NGINX}/configuration-snippet: 'deny all;'`),
    ingress('plain', ''),
  ),
  'Ingresses for a host': withClass(
    ingress('owner', '', "namespace: shop, creationTimestamp: '2025-01-01T00:00:00Z'", 'www'),
    ingress('affected', '', "namespace: blog, creationTimestamp: '2025-02-01T00:00:00Z'", 'www'),
  ),
  'repositories with backups': {
    backupRepositories: [
      object('affected', "status: {serverBackup: {lastSuccessTime: '2025-01-01T00:00:00Z'}}"),
      object('empty', 'status: {serverBackup: {error: timeout}}'),
    ],
    volumeBackups: [object('failed', 'status: {phase: Failed}')],
  },
  'repositories whose retention': {
    backupRepositories: [
      object('affected', 'status: {retention: {error: spawn setpriv ENOENT}}'),
      object('other', 'status: {retention: {error: timeout}}'),
    ],
  },
  'machines whose pod network': {
    machines: [
      object('affected', conditions(ready('NetworkReady', 'False'))),
      object('other', conditions(ready('NetworkReady', 'True'))),
    ],
  },
  'machines that are not Ready': {
    machines: [
      object('affected', conditions(ready('Ready', 'Unknown'))),
      object('other', conditions(ready('Ready', 'True'))),
    ],
  },
  'replicated workloads': {
    statefulSets: [object('affected', ONE_OF_TWO), object('covered', ONE_OF_TWO, 'namespace: shop')],
    deployments: [object('single', `spec: {replicas: 1, ${template('')}}, status: {readyReplicas: 1}`)],
    budgets: [object('web', `spec: {${WEB_SELECTOR}}`, 'namespace: shop')],
  },
  'Units whose readinessProbe': {
    units: [
      object('affected.service', `${PROBED}, ${conditions(ready('Active', 'True'), ready('Ready', 'False'))}`),
      object('other.service', `${PROBED}, ${conditions(ready('Active', 'True'), ready('Ready', 'True'))}`),
    ],
  },
  'workloads whose sidecars': workloads(
    "initContainers: [{restartPolicy: Always, resources: {requests: {cpu: '1'}}}]",
    "initContainers: [{restartPolicy: Always}, {resources: {requests: {cpu: '1'}}}]",
  ),
  'workloads with resourceClaims': workloads('resourceClaims: [{name: gpu}]', 'resourceClaims: []'),
  'workloads with pod-level': workloads('resources: {limits: {memory: 1Gi}}', 'resources: {}'),
  'Services with trafficDistribution': {
    services: [object('affected', 'spec: {trafficDistribution: PreferClose}'), object('other', 'spec: {}')],
  },
  'Units that can lose': {
    units: [
      object('affected.service', `spec: {${STATE}}`),
      object('pinned.service', `spec: {${STATE}, failover: none}`),
      object('template@.service', `spec: {${STATE}}`),
      object('stateless.service', 'spec: {content: "[Service]\\n"}'),
    ],
  },
  'local volumes': {
    claims: [object('readers', 'spec: {accessModes: [ReadOnlyMany], volumeName: read-only}')],
    volumes: [
      object('affected', 'spec: {hostPath: {path: /srv}}'),
      object('read-only', 'spec: {hostPath: {path: /srv}}'),
      object('shared', 'spec: {local: {path: /srv}}', "annotations: {flotilla.dev/shared-path: 'true'}"),
      object(
        'named',
        'spec: {local: {path: /srv}, nodeAffinity: {required: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [m1]}]}]}}}',
      ),
      object('remote', 'spec: {nfs: {path: /srv}}'),
    ],
  },
  'objects that publish': {
    namespaces: [object('edge', '', "annotations: {flotilla.dev/allowed-ports: '80'}")],
    services: [
      object('affected', PORT_80),
      object('allowed', PORT_80, 'namespace: edge'),
      object('unreserved', 'spec: {type: LoadBalancer, ports: [{port: 8080}]}'),
    ],
    daemonSets: [workload('affected', 'initContainers: [{ports: [{hostPort: 443}]}]')],
  },
  'policies of "set isolation"': {
    deployments: [COMPOSE_WORKLOAD],
    networkPolicies: ['affected', 'other'].map((name) =>
      object('same-namespace', 'spec: {podSelector: {}}', `namespace: ${name}, ${ISOLATION}`),
    ),
  },
  'Compose projects': {
    deployments: [COMPOSE_WORKLOAD, object('plain', '', 'namespace: other')],
    namespaces: [object('affected', '', ''), object('other', '', '')],
  },
  'roles for volumes': {
    roles: [
      role('affected', 'volumetransfers'),
      role('complete', 'volumetransfers, datacopies'),
      role('other', 'units'),
    ],
    clusterRoles: [role('edit', 'volumetransfers', 'labels: {kubernetes.io/bootstrapping: rbac-defaults}')],
  },
  'receivers for Alertmanager': {
    receivers: [object('affected', 'spec: {format: alertmanager}'), object('other', 'spec: {format: ntfy}')],
  },
  'loaded images': {
    loadedImages: [
      object('affected', 'status: {usage: InUse}'),
      object('affected-previous', 'status: {usage: Rollback}'),
      object('saved', 'status: {usage: InUse, backup: {snapshotID: abcdef12}}'),
      ...['New', 'Unused', 'Obsolete'].map((usage) => object(usage, `status: {usage: ${usage}}`)),
    ],
    backupRepositories: [object('default', 'spec: {}')],
  },
}
