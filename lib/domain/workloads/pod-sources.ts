/** The objects that a pod references, all in its own namespace. */
import type { Metadata } from '../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { CONTAINER_LISTS } from '../../../crds/kubernetes/pod/spec.ts'

export interface PodSources {
  /** Without duplicates. */
  readonly configMaps: readonly string[]
  readonly secrets: readonly string[]
  readonly claims: readonly string[]
}

/** `spec` is the stored spec of a Pod. The claims of `ephemeral` volumes are included if `podName` is given. */
export function podSources(spec: unknown, podName?: string): PodSources {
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
    if (volume.ephemeral && podName !== undefined) claims.push(ephemeralClaimName(podName, String(volume.name)))
    for (const source of recordsAt(recordAt(volume, 'projected'), 'sources')) {
      configMaps.push(recordAt(source, 'configMap')?.name)
      secrets.push(recordAt(source, 'secret')?.name)
    }
  }
  for (const { name } of recordsAt(spec, 'imagePullSecrets')) secrets.push(name)
  return { configMaps: namesIn(configMaps), secrets: namesIn(secrets), claims: namesIn(claims) }
}

export function ephemeralClaimName(podName: string, volumeName: string): string {
  return `${podName}-${volumeName}`
}

interface ClaimVolume {
  readonly name: string
  readonly persistentVolumeClaim?: { readonly claimName: string } | undefined
  readonly ephemeral?: object | undefined
}

/** The claim behind a `persistentVolumeClaim` or `ephemeral` volume; undefined for other types. */
export function volumeClaimName(podName: string, volume: ClaimVolume): string | undefined {
  return volume.ephemeral ? ephemeralClaimName(podName, volume.name) : volume.persistentVolumeClaim?.claimName
}

/** An `ephemeral` volume may use only a claim that its pod owns, because different pods can yield the same name. */
export function isOwnedByPod(claim: { readonly metadata: Metadata }, pod: { readonly metadata: Metadata }): boolean {
  return claim.metadata.ownerReferences?.some(({ controller, uid }) => controller && uid === pod.metadata.uid) ?? false
}

function namesIn(found: readonly unknown[]): string[] {
  return [...new Set(found)].filter((name) => typeof name === 'string' && name !== '') as string[]
}
