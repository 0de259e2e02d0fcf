/** Turns a service's resolved mounts into the volumes of its pod and the Secrets of its uploaded files. Pure. */
import { createHash } from 'node:crypto'
import { FILL_FROM_IMAGE } from '../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { toObjectName } from '../../../lib/domain/compose/names.ts'
import type { PodVolume, ServiceContext, ServicePart, VolumeMount } from './context.ts'
import { toByteQuantity } from './resources.ts'
import { buildSecret } from './secrets.ts'
import type { ResolvedMount, Storage } from './storage.ts'

interface MountedVolume {
  readonly volume: PodVolume
  readonly subPath?: string | undefined
  readonly secret?: ApiObject
}

/** Uploads are mounted through this subPath, so that the container sees plain files instead of links to `..data`. */
const UPLOAD_PATH = 'content'

/** `anchorClaim` is declared even if it is not mounted; see placement.ts. */
export function mapVolumes(
  context: ServiceContext,
  mounts: readonly ResolvedMount[],
  anchorClaim: string | undefined,
): ServicePart {
  const volumes = new Map<string, PodVolume>()
  const secrets = new Map<string, ApiObject>()
  const filled = new Set<string>()
  const volumeMounts = mounts.map((mount): VolumeMount => {
    const { volume, secret, subPath = mount.subPath } = buildVolume(context, mount.storage, mount.target)
    volumes.set(volume.name, volume)
    if (secret) secrets.set(secret.metadata.name, secret)
    if (mount.fillsFromImage) filled.add(volume.name)
    return {
      name: volume.name,
      mountPath: mount.target,
      ...(subPath && { subPath }),
      ...(mount.isReadOnly && { readOnly: true }),
      ...mapPropagation(context, mount),
    }
  })
  if (anchorClaim !== undefined) volumes.set(anchorClaim, claimVolume(anchorClaim))
  return {
    container: volumeMounts.length > 0 ? { volumeMounts } : {},
    pod: volumes.size > 0 ? { volumes: [...volumes.values()] } : {},
    podAnnotations: filled.size > 0 ? { [FILL_FROM_IMAGE]: [...filled].join(',') } : {},
    objects: [...secrets.values()],
  }
}

function claimVolume(claimName: string): PodVolume {
  return { name: claimName, persistentVolumeClaim: { claimName } }
}

function buildVolume(context: ServiceContext, storage: Storage, target: string): MountedVolume {
  const digest = createHash('sha256').update(target).digest('hex').slice(0, 6)
  const name = `${toObjectName(`${storage.type}-${target}`, 50)}-${digest}`
  switch (storage.type) {
    case 'claim':
      return { volume: claimVolume(storage.claimName) }
    case 'host':
      return { volume: { name, hostPath: { path: storage.path } } }
    case 'nfs':
      return { volume: { name, nfs: { server: storage.server, path: storage.path } } }
    case 'scratch':
      return { volume: { name, emptyDir: {} } }
    case 'memory': {
      const limit = storage.bytes ? { sizeLimit: toByteQuantity(storage.bytes) } : {}
      return { volume: { name, emptyDir: { medium: 'Memory', ...limit } } }
    }
    case 'secret': {
      const items = [{ key: storage.key, path: UPLOAD_PATH, mode: storage.mode }]
      return { volume: { name, secret: { secretName: storage.secretName, items } }, subPath: UPLOAD_PATH }
    }
    case 'upload': {
      const contents = new Map(storage.files.map(({ content }, index) => [`file-${index}`, content]))
      const secret = buildSecret(context, 'files', contents)
      const items = storage.files.map(({ path, mode }, index) => ({
        key: `file-${index}`,
        path: storage.isDirectory ? `${UPLOAD_PATH}/${path}` : UPLOAD_PATH,
        mode,
      }))
      return { volume: { name, secret: { secretName: secret.metadata.name, items } }, subPath: UPLOAD_PATH, secret }
    }
  }
}

function mapPropagation(
  { service, report }: ServiceContext,
  { propagation = '' }: ResolvedMount,
): Partial<VolumeMount> {
  if (propagation.endsWith('slave')) return { mountPropagation: 'HostToContainer' }
  if (!propagation.endsWith('shared')) return {}
  if (!service.privileged) report.refuse('volumes.bind.propagation', `${propagation} needs "privileged: true"; add it`)
  return { mountPropagation: 'Bidirectional' }
}
