/** Volumes that Flotilla provisions: directories on the machine where their first pod runs. */
import { isDeepStrictEqual } from 'node:util'
import {
  DIRECTORY_MACHINE,
  DIRECTORY_PROVISIONER,
  DIRECTORY_STATE,
  HELD_BY,
  RESTORED_FROM,
  SUPERSEDED_BY,
  USED_BYTES,
} from '../keys/volumes.ts'
import type { Metadata } from '../kind/kind.ts'

/** Claim annotation: the provisioner that is responsible for it. */
export const PROVISIONER_ANNOTATION = 'volume.kubernetes.io/storage-provisioner'

export interface Successor {
  readonly name: string
  /** Undefined for a volume that Flotilla did not provision, or that was deleted before the agent saw it. */
  readonly machine?: string | undefined
}

/** `Removed`: the machine no longer needs the volume. It keeps the directory for the undo period. */
export type DirectoryState = 'Pending' | 'Created' | 'Missing' | 'Removed'

/** The fields of a PersistentVolume that are read here. Importing its type would be a cycle: its schema uses this file. */
interface Volume {
  readonly metadata: Readonly<Metadata>
  readonly spec: {
    readonly csi?: { readonly driver?: unknown } | undefined
    readonly persistentVolumeReclaimPolicy?: string | undefined
  }
  readonly status?: { readonly phase?: string | undefined } | undefined
}

/** Undefined for a volume that Flotilla did not provision. */
export function directoryMachine({ metadata, spec }: Volume): string | undefined {
  return spec.csi?.driver === DIRECTORY_PROVISIONER ? metadata.annotations?.[DIRECTORY_MACHINE] : undefined
}

/** A provisioned volume and its directory are named after the uid of a claim or a transfer. */
export function isDirectoryName(name: string): boolean {
  return /^pvc-[0-9a-f-]+$/.test(name)
}

interface Claimed {
  readonly spec: {
    readonly claimRef?: { readonly namespace?: string | undefined; readonly name?: string | undefined } | undefined
  }
}

/** The `NAMESPACE/NAME` of the volume's claim. Also an index function for informers. */
export function claimKeyOf({ spec: { claimRef } }: Claimed): string | undefined {
  return claimRef && `${claimRef.namespace}/${claimRef.name}`
}

/** The namespace of the volume's claim. Also an index function for informers. */
export function claimNamespaceOf({ spec }: Claimed): string | undefined {
  return spec.claimRef?.namespace
}

export function directoryState({ metadata }: Volume): DirectoryState | undefined {
  return metadata.annotations?.[DIRECTORY_STATE] as DirectoryState | undefined
}

export function heldBy({ metadata }: Annotated): string | undefined {
  return metadata?.annotations?.[HELD_BY]
}

export function restoredRevision({ metadata }: Annotated): bigint | undefined {
  const digits = /^\d{1,20}/.exec(metadata?.annotations?.[RESTORED_FROM] ?? '')?.[0]
  return digits === undefined ? undefined : BigInt(digits)
}

/** Undefined unless the volume comes from a restored backup. */
export function restoreTime({ metadata }: Annotated): string | undefined {
  return metadata?.annotations?.[RESTORED_FROM]?.split('@')[1]
}

/** Only a volume of a restored server can be superseded. */
export function supersededBy(volume: Annotated): Successor | undefined {
  const [name, machine] = volume.metadata?.annotations?.[SUPERSEDED_BY]?.split('@') ?? []
  return name && restoredRevision(volume) !== undefined ? { name, machine } : undefined
}

export function formatSuccessor({ name, machine }: Successor): string {
  return machine === undefined ? name : `${name}@${machine}`
}

export function describeSuperseded(volumeName: string, { name, machine = 'MACHINE' }: Successor): string {
  return (
    `volume ${volumeName} was replaced by ${name} after the server's backup was taken. If its claim is not rebound ` +
    `within a minute, run: kubectl annotate --overwrite pv ${volumeName} ${SUPERSEDED_BY}=${name}@${machine}`
  )
}

/** The command that keeps a volume's directory when its claim is deleted. */
export function formatRetainCommand(volumeName: string): string {
  return `kubectl patch pv ${volumeName} -p '${JSON.stringify({ spec: { persistentVolumeReclaimPolicy: 'Retain' } })}'`
}

/** Whether the volume is deleted with its claim, which begins the undo period of its directory. */
export function isErasedWithClaim(volume: Volume): boolean {
  return directoryMachine(volume) !== undefined && volume.spec.persistentVolumeReclaimPolicy === 'Delete'
}

/** Of a volume or a claim. Undefined until it has been measured. */
export function usedBytes({ metadata }: Annotated): number | undefined {
  const bytes = Number(metadata?.annotations?.[USED_BYTES])
  return Number.isFinite(bytes) ? bytes : undefined
}

/** Whether the agent has reported a directory and has not removed it since. */
export function mayContainData(volume: Volume): boolean {
  const state = directoryState(volume)
  return state === 'Created' || state === 'Missing'
}

/** Its claim is gone and its reclaim policy is Delete. */
export function isToBeRemoved({ spec, status }: Volume): boolean {
  return status?.phase === 'Released' && spec.persistentVolumeReclaimPolicy === 'Delete'
}

interface Annotated {
  readonly metadata?: { readonly annotations?: Record<string, string> } | undefined
}

/** Whether a write changes nothing but the directory's state, size and successor, which a machine may change. */
export function changesOnlyDirectoryState(current: Annotated, next: Annotated): boolean {
  // Of a `local` or `hostPath` volume, a machine reports only the size.
  const isProvisioned = current.metadata?.annotations?.[DIRECTORY_MACHINE] !== undefined
  const rest = ({ metadata, ...object }: Annotated) => ({
    ...object,
    metadata: {
      ...metadata,
      annotations: {
        ...metadata?.annotations,
        [USED_BYTES]: '',
        ...(isProvisioned && { [DIRECTORY_STATE]: '', [SUPERSEDED_BY]: '' }),
      },
      managedFields: undefined,
      resourceVersion: undefined,
    },
  })
  return isDeepStrictEqual(rest(current), rest(next))
}
