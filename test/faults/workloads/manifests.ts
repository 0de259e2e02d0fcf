/** Manifests of shell scripts that run on lab machines, as units and as pods. */
import { buildHostMountedPod } from '../../support/pods/host-mounted-pod.ts'

/** PID 1 of a container ignores SIGTERM. */
const GRACE_SECONDS = 0

export function podSpec(script: string, container: object = {}, volumes: readonly object[] = []) {
  const spec = buildHostMountedPod(['/usr/bin/sh', '-c', script])
  const [base] = spec.containers
  const { volumeMounts = [], ...rest } = container as { volumeMounts?: object[] }
  return {
    terminationGracePeriodSeconds: GRACE_SECONDS,
    volumes: [...(spec.volumes ?? []), ...volumes],
    containers: [{ ...base, ...rest, volumeMounts: [...(base?.volumeMounts ?? []), ...volumeMounts] }],
  }
}

export function workload(kind: string, name: string, pod: object, spec: object = {}) {
  const labels = { app: name }
  const template = { metadata: { labels }, spec: pod }
  return {
    apiVersion: 'apps/v1',
    kind,
    metadata: { name },
    spec: { selector: { matchLabels: labels }, template, ...spec },
  }
}

export function unit(name: string, lines: readonly string[], spec: object = {}) {
  const content = ['[Service]', ...lines, ''].join('\n')
  return { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name }, spec: { content, ...spec } }
}

export function core(kind: string, name: string, body: object) {
  return { apiVersion: 'v1', kind, metadata: { name }, ...body }
}

export const fromConfigMap = (name: string) => ({ configMapKeyRef: { name, key: 'word' } })
