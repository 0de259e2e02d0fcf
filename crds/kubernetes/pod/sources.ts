/** The objects that a pod references, all in its own namespace. */
import { recordAt, recordsAt } from '../shared/built-in.ts'
import { CONTAINER_LISTS } from './spec.ts'

export interface PodSources {
  /** Without duplicates. */
  readonly configMaps: readonly string[]
  readonly secrets: readonly string[]
  readonly claims: readonly string[]
}

/** `spec` is the stored spec of a Pod. */
export function podSources(spec: unknown): PodSources {
  const configMaps: unknown[] = []
  const secrets: unknown[] = []
  const claims: unknown[] = []
  for (const container of CONTAINER_LISTS.flatMap((list) => recordsAt(spec, list))) {
    for (const from of recordsAt(container, 'envFrom')) {
      configMaps.push(recordAt(from, 'configMapRef')?.name)
      secrets.push(recordAt(from, 'secretRef')?.name)
    }
    for (const variable of recordsAt(container, 'env')) {
      const from = recordAt(variable, 'valueFrom')
      configMaps.push(recordAt(from, 'configMapKeyRef')?.name)
      secrets.push(recordAt(from, 'secretKeyRef')?.name)
    }
  }
  for (const volume of recordsAt(spec, 'volumes')) {
    configMaps.push(recordAt(volume, 'configMap')?.name)
    secrets.push(recordAt(volume, 'secret')?.secretName)
    claims.push(recordAt(volume, 'persistentVolumeClaim')?.claimName)
    for (const source of recordsAt(recordAt(volume, 'projected'), 'sources')) {
      configMaps.push(recordAt(source, 'configMap')?.name)
      secrets.push(recordAt(source, 'secret')?.name)
    }
  }
  for (const { name } of recordsAt(spec, 'imagePullSecrets')) secrets.push(name)
  return { configMaps: namesIn(configMaps), secrets: namesIn(secrets), claims: namesIn(claims) }
}

function namesIn(found: readonly unknown[]): string[] {
  return [...new Set(found)].filter((name) => typeof name === 'string' && name !== '') as string[]
}
