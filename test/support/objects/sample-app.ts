/** A small application in namespace default, for tests and benchmarks that fill a control plane. */
import type { Kind } from '../../../crds/kind/kind.ts'
import {
  Deployment,
  NetworkPolicy,
  PersistentVolume,
  PersistentVolumeClaim,
  PodDisruptionBudget,
  Service,
} from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'

export const IN_DEFAULT = { namespace: 'default' }

/** All applications share the first label, as those of one Helm chart do. */
const labelsOf = (name: string) => ({ 'app.kubernetes.io/component': 'web', 'app.kubernetes.io/name': name })

export function appContainer(version: number) {
  const resources = { requests: { cpu: '10m', memory: '16Mi' } }
  return { name: 'web', image: `registry.invalid/web:${version}`, ports: [{ containerPort: 8080 }], resources }
}

function create(client: ApiClient, kind: Kind, name: string, spec: object): Promise<unknown> {
  return client.create(kind, { metadata: { name }, spec } as never, IN_DEFAULT)
}

/** Creates a Deployment and its Service. */
export async function createApp(client: ApiClient, name: string, replicas: number, podSpec: object = {}) {
  const labels = labelsOf(name)
  const template = { metadata: { labels }, spec: { containers: [appContainer(1)], ...podSpec } }
  await create(client, Deployment, name, { replicas, selector: { matchLabels: labels }, template })
  await create(client, Service, name, { selector: labels, ports: [{ port: 80, targetPort: 8080 }] })
}

/** Like `createApp`, with a volume, a disruption budget and a NetworkPolicy. */
export async function createFullApp(client: ApiClient, name: string, replicas: number, podSpec: object = {}) {
  const selector = { matchLabels: labelsOf(name) }
  const storage = { storageClassName: 'manual', accessModes: ['ReadWriteMany'] }
  const size = { storage: '1Mi' }
  await create(client, PersistentVolume, name, { ...storage, capacity: size, hostPath: { path: `/srv/${name}` } })
  await create(client, PersistentVolumeClaim, name, { ...storage, volumeName: name, resources: { requests: size } })
  await create(client, PodDisruptionBudget, name, { selector, maxUnavailable: 1 })
  await create(client, NetworkPolicy, name, { podSelector: selector, ingress: [{ from: [{ podSelector: selector }] }] })
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: name } }]
  await createApp(client, name, replicas, { volumes, ...podSpec })
}
