/** The latest moves, restores and reverts of a claim or Unit, oldest first. */
import type { BackupSource } from '../../../../crds/backup/source-key.ts'
import type { VolumeTransfer } from '../../../../crds/machine/volume-transfer.ts'
import { collectionPath, TRANSFERS } from '../../../../lib/client/resources.ts'
import { formatBytes } from '../../../../lib/util/quantities.ts'
import { useObjects } from '../data/objects.ts'
import { Ago } from '../format/times.tsx'

const MAX_SHOWN = 5

const timeMs = ({ metadata, status }: VolumeTransfer): number =>
  Date.parse(status?.phaseTime ?? metadata.creationTimestamp ?? '')

export function RecentTransfers({ source }: { readonly source: BackupSource }) {
  const { items = [] } = useObjects<VolumeTransfer>(collectionPath(TRANSFERS, source.namespace))
  const transfers = items
    .filter(({ spec }) => (source.kind === 'Unit' ? spec.unitName : spec.claimName) === source.name)
    .toSorted((one, other) => timeMs(one) - timeMs(other))
  const lastSuccess = transfers.findLast(({ status }) => status?.phase === 'Succeeded' && status.machineName)
  return transfers.slice(-MAX_SHOWN).map((transfer) => (
    <p key={transfer.metadata.name} role="status">
      {transfer.metadata.name}: {describeTransfer(transfer, transfer === lastSuccess)}{' '}
      <span class="muted">
        · <Ago atMs={timeMs(transfer)} />
      </span>
    </p>
  ))
}

/** The message of a success says where the data is and what is kept, which a later transfer or a discard changes. */
function describeTransfer({ spec, status = {} }: VolumeTransfer, isLastSuccess: boolean): string {
  const { phase = 'Pending', message, progress, machineName, hasReplacedData } = status
  const isMessageCurrent = phase !== 'Succeeded' || (isLastSuccess && hasReplacedData)
  if (isMessageCurrent) return `${phase}, ${message ?? `${formatBytes(progress?.bytes ?? 0)} copied`}`
  const outcome = machineName ? `the data was placed on ${machineName}` : 'nothing had to be moved'
  // A claim's note lists omitted files, whereas a Unit's also names the kept state.
  const note = spec.claimName && progress?.note ? `; ${progress.note}` : ''
  return `${phase}, ${outcome}${note}`
}
