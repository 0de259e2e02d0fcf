/** An application's claims, each with its last backup and restore test. */
import type { RestoreTest } from '../../../../crds/backup/restore-test.ts'
import type { VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import type { PersistentVolumeClaim } from '../../../../crds/kubernetes/index.ts'
import { usedBytes } from '../../../../crds/machine/volume-directories.ts'
import { collectionPath, RESTORE_TESTS } from '../../../../lib/client/resources.ts'
import { findUnresolvedFailure, testHistory } from '../../../../lib/domain/backups/restore-test-history.ts'
import type { Problem } from '../../../../lib/domain/diagnosis/report.ts'
import { formatBytes } from '../../../../lib/util/quantities.ts'
import { Actions } from '../components/actions.tsx'
import { StateMark } from '../components/indicators.tsx'
import { Grid, Panel } from '../components/panels.tsx'
import { useObjects } from '../data/objects.ts'
import { type State, volumeState } from '../format/states.ts'
import { sanitizeLine } from '../format/text.ts'
import { formatExactTime, formatShortTime } from '../format/times.tsx'
import { hrefOfObject } from '../hrefs.ts'
import { KINDS } from '../kinds.ts'
import { backupActions } from '../objects/backup-actions.ts'
import { BackupRefusal, backupTimeMs, findBackups, lastTestSuccessMs, toSource } from '../objects/volume-backups.tsx'

const COLUMNS = ['Name', 'State', 'Used', 'Last backup', 'Check passed', '']
const NEEDS_ATTENTION: State = { label: 'needs attention', tone: 'warning' }

interface VolumesPanelProps {
  readonly namespace: string
  readonly problems: readonly Problem[]
}

export function VolumesPanel({ namespace, problems }: VolumesPanelProps) {
  const { items: claims, error } = useObjects<PersistentVolumeClaim>(collectionPath(KINDS.claim, namespace))
  const { items: backups, error: backupsError } = useObjects<VolumeBackup>(collectionPath(KINDS.backup, namespace))
  const { items: tests, error: testsError } = useObjects<RestoreTest>(collectionPath(RESTORE_TESTS, namespace))
  if (!claims || !backups || !tests) return null
  const rows = claims.map((claim) => {
    const { metadata, status } = claim
    const source = toSource(metadata)
    const hasProblem = problems.some(({ object }) => object.kind === source.kind && object.name === source.name)
    const used = usedBytes(claim)
    const ownBackups = findBackups(backups, source)
    const completed = ownBackups.find((backup) => backup.status?.phase === 'Completed')
    const [lastTest] = testHistory(tests, source)
    const openTest = lastTest?.status?.phase === 'Completed' ? findUnresolvedFailure(tests, source) : lastTest
    return [
      <a key="name" href={hrefOfObject(KINDS.claim, metadata)}>
        {metadata.name}
      </a>,
      <StateMark key="state" state={hasProblem ? NEEDS_ATTENTION : volumeState(status?.phase ?? 'Pending')} />,
      used === undefined ? null : formatBytes(used),
      backupsError ? 'unknown' : <Outcome successMs={completed && backupTimeMs(completed)} attempt={ownBackups[0]} />,
      testsError ? 'unknown' : <Outcome successMs={lastTestSuccessMs(tests, source)} attempt={openTest} />,
      <div key={metadata.uid} class="bar">
        <Actions actions={backupActions(source, ownBackups)} />
      </div>,
    ]
  })
  return (
    <Panel title="Volumes">
      <div class="app-table">
        <Grid columns={COLUMNS} rows={rows} empty={error?.message ?? 'No volumes.'} />
      </div>
      {claims.length > 0 && <BackupRefusal />}
    </Panel>
  )
}

interface OutcomeProps {
  readonly successMs: number | undefined
  /** Shown below the last success, unless it has completed. */
  readonly attempt: VolumeBackup | RestoreTest | undefined
}

function Outcome({ successMs, attempt }: OutcomeProps) {
  const { phase = 'Pending', message } = attempt?.status ?? {}
  return (
    <>
      {successMs === undefined ? 'never' : <time title={formatExactTime(successMs)}>{formatShortTime(successMs)}</time>}
      {attempt && phase !== 'Completed' && (
        <p role="status" class={phase === 'Failed' ? 'attempt failure' : 'attempt working'}>
          {phase}
          {message && `: ${sanitizeLine(message)}`}
        </p>
      )}
    </>
  )
}
