/** Finds the agent behind `volumetransfers/NAME/import` and `persistentvolumeclaims/NAME/{export,files}`. */
import { PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import { directoryMachine, directoryState, heldBy } from '../../../crds/machine/volume-directories.ts'
import { IMPORT_SUBRESOURCE, isAwaitingMachine, VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import {
  checkClaimPath,
  FILES_SUBRESOURCE,
  filesQuery,
  VOLUME_FILES_PATH,
} from '../../../lib/domain/agent-api/volume-files.ts'
import {
  type BoundClaim,
  ExportSettings,
  exportQuery,
  MAX_EXPORT_PAUSE_SECONDS,
  VOLUME_EXPORT_PATH,
  VOLUME_IMPORT_PATH,
} from '../../../lib/domain/agent-api/volume-streams.ts'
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
  if (target.kind === PersistentVolumeClaim)
    return (target.subresource === FILES_SUBRESOURCE ? resolveFiles : resolveExport)(registry, target, query)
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

function resolveExport(registry: Registry, target: ResourceRequest, query: URLSearchParams): VolumeStream {
  const settings = ExportSettings.safeParse(Object.fromEntries(query)).data
  if (settings === undefined)
    throw badRequest(`maxPauseSeconds must be above 0 and at most ${MAX_EXPORT_PAUSE_SECONDS}, and allowLive "true"`)
  const { machine, ...claim } = locateClaim(registry, target, 'export')
  return { machine, path: VOLUME_EXPORT_PATH, query: exportQuery({ ...settings, ...claim }) }
}

function resolveFiles(registry: Registry, target: ResourceRequest, query: URLSearchParams): VolumeStream {
  const action = query.get('do')
  if (action !== 'list' && action !== 'delete') throw badRequest('the parameter "do" must be "list" or "delete"')
  const selection = { path: query.get('path') ?? '', deletes: action === 'delete' }
  const problem = checkClaimPath(selection.path, selection.deletes)
  if (problem) throw badRequest(problem)
  const { machine, ...claim } = locateClaim(registry, target, action)
  return { machine, path: VOLUME_FILES_PATH, query: filesQuery({ ...selection, ...claim }) }
}

function locateClaim(
  registry: Registry,
  { namespace = '', name = '' }: ResourceRequest,
  verb: 'export' | 'list' | 'delete',
): BoundClaim & Pick<VolumeStream, 'machine'> {
  const volume = findBoundVolume(registry, namespace, name)
  if (volume === undefined || directoryState(volume) === 'Pending')
    throw badRequest(`pvc/${name} has no data to ${verb}; run: flotilla why pvc/${namespace}/${name}`)
  const machine = directoryMachine(volume)
  if (machine === undefined)
    throw badRequest(`Flotilla did not provision the volume of pvc/${name}; access its files where they are stored`)
  if (heldBy(volume))
    throw new StatusError(409, 'Conflict', `pvc/${name} is being replaced; ${verb} its files afterward`)
  return { machine, namespace, claimName: name, volumeName: volume.metadata.name }
}

/** A claim can name any volume, so the volume must name the claim too. */
function findBoundVolume(registry: Registry, namespace: string, name: string): Readonly<PersistentVolume> | undefined {
  const claimEntry = registry.get({ kind: PersistentVolumeClaim, namespace, name })
  const { metadata, spec } = objectOf(claimEntry) as Readonly<PersistentVolumeClaim>
  const entry = registry.find({ kind: PersistentVolume, namespace: undefined, name: spec.volumeName ?? '' })
  const volume = entry && (objectOf(entry) as Readonly<PersistentVolume>)
  return volume?.spec.claimRef?.uid === metadata.uid ? volume : undefined
}
