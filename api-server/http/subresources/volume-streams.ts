/** Finds the agent behind `volumetransfers/NAME/import` and `persistentvolumeclaims/NAME/export`. */
import { PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import { directoryMachine, directoryState, heldBy } from '../../../crds/machine/volume-directories.ts'
import { IMPORT_SUBRESOURCE, isAwaitingMachine, VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import {
  ExportSettings,
  exportQuery,
  MAX_EXPORT_PAUSE_SECONDS,
  VOLUME_EXPORT_PATH,
  VOLUME_IMPORT_PATH,
} from '../../../lib/agent-api/volume-streams.ts'
import { objectOf } from '../../registry/entry.ts'
import { badRequest, StatusError } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import type { ResourceRequest } from '../request.ts'

export interface VolumeStream {
  readonly machine: string
  readonly path: string
  readonly query: URLSearchParams
}

/** Returns undefined for other subresources. The server, not the client, chooses the machine and the volume. */
export function resolveVolumeStream(
  registry: Registry,
  target: ResourceRequest,
  query: URLSearchParams,
): VolumeStream | undefined {
  if (target.kind === PersistentVolumeClaim) return resolveExport(registry, target, query)
  const isImport = target.kind === VolumeTransfer && target.subresource === IMPORT_SUBRESOURCE
  return isImport ? resolveImport(registry, target) : undefined
}

function resolveImport(registry: Registry, { namespace, name = '' }: ResourceRequest): VolumeStream {
  const transfer = objectOf(registry.get({ kind: VolumeTransfer, namespace, name })) as Readonly<VolumeTransfer>
  if (transfer.spec.import === undefined) throw badRequest(`volumetransfer "${name}" is not an import`)
  const { phase, machineName = '' } = transfer.status ?? {}
  if (phase !== 'Copying' || !isAwaitingMachine(transfer))
    throw new StatusError(409, 'Conflict', `volumetransfer "${name}" is not waiting for an upload`)
  const query = new URLSearchParams({ transfer: transfer.metadata.uid ?? '' })
  return { machine: machineName, path: VOLUME_IMPORT_PATH, query }
}

function resolveExport(
  registry: Registry,
  { namespace = '', name = '' }: ResourceRequest,
  query: URLSearchParams,
): VolumeStream {
  const settings = ExportSettings.safeParse(Object.fromEntries(query)).data
  if (settings === undefined)
    throw badRequest(`maxPauseSeconds must be above 0 and at most ${MAX_EXPORT_PAUSE_SECONDS}, and allowLive "true"`)
  const volume = findBoundVolume(registry, namespace, name)
  if (volume === undefined || directoryState(volume) === 'Pending')
    throw badRequest(`pvc/${name} has no data to export; run: flotilla why pvc/${namespace}/${name}`)
  const machine = directoryMachine(volume)
  if (machine === undefined)
    throw badRequest(`Flotilla did not provision the volume of pvc/${name}; copy its files from where they are stored`)
  if (heldBy(volume)) throw new StatusError(409, 'Conflict', `pvc/${name} is being replaced; export it afterward`)
  const request = { ...settings, namespace, claimName: name, volumeName: volume.metadata.name }
  return { machine, path: VOLUME_EXPORT_PATH, query: exportQuery(request) }
}

/** A claim can name any volume, so the volume must name the claim too. */
function findBoundVolume(registry: Registry, namespace: string, name: string): Readonly<PersistentVolume> | undefined {
  const claimEntry = registry.get({ kind: PersistentVolumeClaim, namespace, name })
  const { metadata, spec } = objectOf(claimEntry) as Readonly<PersistentVolumeClaim>
  const entry = registry.find({ kind: PersistentVolume, namespace: undefined, name: spec.volumeName ?? '' })
  const volume = entry && (objectOf(entry) as Readonly<PersistentVolume>)
  return volume?.spec.claimRef?.uid === metadata.uid ? volume : undefined
}
