/** Short manifests of workloads, Services and Ingresses. Each selects the label `app` with its own name. */
import { backendOf } from '../ingress/objects.ts'

type Fields = Readonly<Record<string, unknown>>

export const IMAGE = 'busybox:1'

export const manifest = (apiVersion: string, kind: string, name: string, fields: Fields) => ({
  apiVersion,
  kind,
  metadata: { name },
  ...fields,
})
export type Manifest = ReturnType<typeof manifest>

/** A pod that runs a shell script. */
export function podSpec(script = 'sleep infinity', container: Fields = {}, pod: Fields = {}) {
  const containers = [{ name: 'app', image: IMAGE, command: ['sh', '-c', script], ...container }]
  return { containers, terminationGracePeriodSeconds: 1, ...pod }
}

export function workload(kind: string, name: string, pod: Fields = podSpec(), spec: Fields = {}): Manifest {
  const labels = { app: name }
  const template = { metadata: { labels }, spec: pod }
  return manifest('apps/v1', kind, name, { spec: { selector: { matchLabels: labels }, template, ...spec } })
}

export const deployment = (name: string, pod?: Fields, spec?: Fields) => workload('Deployment', name, pod, spec)

export function jobSpec(pod: Fields, spec: Fields = {}) {
  return { backoffLimit: 0, template: { spec: { ...pod, restartPolicy: 'Never' } }, ...spec }
}

export function service(name: string, app = name, targetPort: number | string = 80): Manifest {
  return manifest('v1', 'Service', name, { spec: { selector: { app }, ports: [{ port: 80, targetPort }] } })
}

export function ingress(name: string, backend: string, spec: Fields = {}, port = 80): Manifest {
  const paths = [{ path: '/', pathType: 'Prefix', backend: backendOf(backend, port) }]
  const rules = [{ host: `${name}.example`, http: { paths } }]
  return manifest('networking.k8s.io/v1', 'Ingress', name, { spec: { rules, ...spec } })
}

export function claim(name: string, spec: Fields = {}): Manifest {
  const resources = { requests: { storage: '1Mi' } }
  return manifest('v1', 'PersistentVolumeClaim', name, { spec: { accessModes: ['ReadWriteOnce'], resources, ...spec } })
}

/** `lines` are those of the [Service] section. */
export function serviceUnit(name: string, lines: string, spec: Fields = {}): Manifest {
  return manifest('flotilla.dev/v1', 'Unit', name, { spec: { content: `[Service]\n${lines}\n`, ...spec } })
}

export function inNamespace(namespace: string, object: Manifest) {
  return { ...object, metadata: { ...object.metadata, namespace } }
}

export const listOf = (items: readonly object[]): string => JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
