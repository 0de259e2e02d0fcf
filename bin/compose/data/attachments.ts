/** Reads from a workload where its container finds which files. Pure. */

import { posix } from 'node:path'
import * as z from 'zod'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isWithin } from '../../../lib/domain/compose/names.ts'
import { podSpec } from '../../../lib/domain/operations/compose/state.ts'
import { isMachineSpecific } from '../mapping/mounts.ts'
import { hasOnlyPlaceholders } from '../mapping/placeholders.ts'
import { MACHINE_LABEL } from '../mapping/placement.ts'

export const Attachment = z.object({
  /** The path in the container. */
  target: z.string(),
  type: z.enum(['claim', 'host', 'nfs', 'upload', 'temporary']),
  /** The name of the claim, the machine or the NFS server. Empty if there is none. */
  store: z.string(),
  /** The absolute path within the store. */
  path: z.string(),
  isReadOnly: z.boolean(),
  /** An uploaded directory that has only files such as a README. */
  isPlaceholder: z.boolean().optional(),
})
export type Attachment = z.output<typeof Attachment>

/** By the label value of each service. */
export type ProjectAttachments = ReadonlyMap<string, readonly Attachment[]>

type Source = Pick<Attachment, 'type' | 'store' | 'path' | 'isPlaceholder'>
type Volume = NonNullable<Pod['spec']['volumes']>[number]

/** Devices, sockets and the kernel's files. */
const RUNTIME_PATHS = ['/dev', '/proc', '/sys', '/run', '/var/run']

export function listAttachments(workload: ApiObject): Attachment[] {
  const { containers, volumes = [], nodeSelector } = podSpec(workload)
  const mounts = containers[0]?.volumeMounts ?? []
  return mounts.map(({ name, mountPath: target, subPath = '', readOnly: isReadOnly = false }) => {
    const volume = volumes.find((each) => each.name === name) ?? { name }
    const source = readSource(volume, nodeSelector?.[MACHINE_LABEL] ?? '')
    return { ...source, path: posix.resolve(source.path, subPath), target, isReadOnly }
  })
}

function readSource({ persistentVolumeClaim, hostPath, nfs, secret }: Volume, machine: string): Source {
  if (persistentVolumeClaim) return { type: 'claim', store: persistentVolumeClaim.claimName, path: '/' }
  if (hostPath) return { type: 'host', store: machine, path: hostPath.path }
  if (nfs) return { type: 'nfs', store: nfs.server, path: nfs.path }
  if (secret?.items && hasOnlyPlaceholders(secret.items))
    return { type: 'upload', store: '', path: '/', isPlaceholder: true }
  return { type: secret ? 'upload' : 'temporary', store: '', path: '/' }
}

/** Whether files that a container writes there outlast it. */
export function isPersistent({ type, path }: Attachment): boolean {
  if (type === 'host') return isMachineSpecific(path) && !RUNTIME_PATHS.some((each) => isWithin(path, each))
  return type === 'claim' || type === 'nfs'
}

/** Where a path in the container leads. Undefined if it is on no mount. */
export function resolveTarget(attachments: readonly Attachment[], target: string): Attachment | undefined {
  const covering = attachments.filter((each) => isWithin(target, each.target))
  const [innermost] = covering.toSorted((first, second) => second.target.length - first.target.length)
  if (innermost === undefined) return undefined
  return { ...innermost, target, path: posix.resolve(innermost.path, posix.relative(innermost.target, target)) }
}

/** Version 0.4.0 did not always name the machine of a path. */
export function isSameLocation(before: Attachment, after: Attachment | undefined): boolean {
  if (before.type !== after?.type || before.path !== after.path) return false
  return before.store === after.store || before.store === ''
}

/** The path in the container to which a deployed mount moves with its data. Undefined if it stays or is removed. */
export function findNewTarget(
  mount: Attachment,
  deployed: readonly Attachment[],
  planned: readonly Attachment[],
): string | undefined {
  if (!isPersistent(mount) || isSameLocation(mount, resolveTarget(planned, mount.target))) return undefined
  const added = planned.filter(({ target }) => !isSameLocation(mount, resolveTarget(deployed, target)))
  return added.find((each) => isSameLocation(mount, each))?.target
}

export function describeLocation({ type, store, path }: Attachment): string {
  switch (type) {
    case 'claim':
      return path === '/' ? `pvc/${store}` : `${path.slice(1)} in pvc/${store}`
    case 'host':
      return `${path} on ${store || 'its machine'}`
    case 'nfs':
      return `${store}:${path}`
    case 'upload':
      return 'uploaded files'
    case 'temporary':
      return 'a temporary directory'
  }
}
