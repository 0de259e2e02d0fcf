/** Decides what `volumetransfers/NAME/data` serves. The receiver can read only what the transfer's status names. */
import { isAwaitingMachine, VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { SourceContent, type SourceRequest } from '../../../lib/domain/agent-api/move-source.ts'
import { objectOf } from '../../registry/entry.ts'
import { badRequest, type StatusError, unavailable } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import type { ResourceRequest } from '../request.ts'

export function resolveMoveSource(
  registry: Registry,
  target: ResourceRequest,
  query: URLSearchParams,
): { readonly machine: string; readonly request: SourceRequest } {
  const transfer = requireCopying(registry, target)
  const { phase, sourceMachine = '', machineName = '' } = transfer.status ?? {}
  if (!query.has('content')) throw agentTooOld(machineName)
  const read = SourceContent.safeParse(Object.fromEntries(query)).data
  if (read === undefined)
    throw badRequest('content must be rsync, large-files, second-disk, or manifest with a hashKey')
  const source = selectSource(registry, transfer, query.get('stateDirectory') ?? '')
  return { machine: sourceMachine, request: { read, source, isFinal: phase === 'Finishing' } }
}

export function requireCopying(
  registry: Registry,
  { namespace, name = '' }: ResourceRequest,
): Readonly<VolumeTransfer> {
  const transfer = objectOf(registry.get({ kind: VolumeTransfer, namespace, name })) as Readonly<VolumeTransfer>
  const { phase, sourceMachine } = transfer.status ?? {}
  const isCopying = (phase === 'Copying' || phase === 'Finishing') && isAwaitingMachine(transfer)
  if (!sourceMachine || !isCopying) throw unavailable(`volumetransfer "${name}" is not copying a volume`)
  return transfer
}

export function agentTooOld(machine: string): StatusError {
  return badRequest(`the agent on ${machine} is too old to verify a move; upgrade it, and repeat the command`)
}

function selectSource(
  registry: Registry,
  { spec, status }: Readonly<VolumeTransfer>,
  stateDirectory: string,
): SourceRequest['source'] {
  if (spec.unitName === undefined) return { volume: status?.sourceVolume ?? '' }
  if (!status?.stateDirectories?.includes(stateDirectory))
    throw badRequest(`the transfer does not include the state directory "${stateDirectory}"`)
  const unitNames = (status.units ?? [spec.unitName]).map((name) => {
    const unit = objectOf(registry.get({ kind: Unit, namespace: undefined, name })) as Readonly<Unit>
    return unit.spec.unitName ?? name
  })
  return { stateDirectory, unitNames }
}
