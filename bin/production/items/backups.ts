/** The items about backups. A schedule is not enough: each needs a result. */
import { type BackupPolicy, policyFor } from '../../../crds/backup/backup-policy.ts'
import { findDamage } from '../../../crds/backup/backup-repository.ts'
import { type BackupSource, sourceFor, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { checkRestoreTest, judgeBackups } from '../../../lib/domain/backups/health.ts'
import { findOmittedMountWarning } from '../../../lib/domain/backups/omitted-mounts.ts'
import { lastTestSuccessTime } from '../../../lib/domain/backups/restore-test-history.ts'
import { expectsBackups } from '../../../lib/domain/backups/schedule.ts'
import { formatRef } from '../../../lib/domain/diagnosis/report.ts'
import { ownerChain } from '../../../lib/domain/workloads/owner-chain.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { listDataHostPaths } from '../../../lib/domain/workloads/writable-volumes.ts'
import { shellWord } from '../../../lib/os/shell-quoting.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import type { Facts } from '../facts.ts'
import { about, defineItem, exempt, type Finding, failed, type Item, unknown } from '../item.ts'
import type { CommandPart } from '../remedies.ts'

const VOLUME_FACTS = ['claims', 'volumes', 'units', 'backupPolicies'] as const
const ENABLE = 'flotilla backups enable --repository REPOSITORY'
const EXPLAIN = 'flotilla why backuprepository/default'

const repository = defineItem({
  id: 'backups',
  title: 'The control plane is backed up to a repository',
  needs: ['repositories'],
  judge({ repositories: [found] }) {
    if (found === undefined) return [failed('backups are not enabled', ENABLE)]
    if (found.spec.suspend || found.spec.readOnly) return [failed('backups are suspended', ENABLE)]
    const damage = findDamage(found)
    if (damage) return [failed(`the repository is damaged: ${damage.message}`, EXPLAIN)]
    const { error, lastSuccessTime } = found.status?.serverBackup ?? {}
    if (error) return [failed(`the last upload failed: ${error}`, EXPLAIN)]
    return lastSuccessTime ? [] : [unknown('no server has reported an upload yet')]
  },
})

/** Calls `judge` for each claim and Unit with data on a machine, unless a policy excludes it. */
function judgeVolumes(
  { claims, volumes, units, backupPolicies }: Pick<Facts, (typeof VOLUME_FACTS)[number]>,
  judge: (
    source: BackupSource,
    policy: Readonly<BackupPolicy> | undefined,
    creationTime?: string | null,
  ) => Finding | undefined,
): Finding[] {
  const local = volumes.filter((volume) => directoryMachine(volume) ?? volume.spec.local ?? volume.spec.hostPath)
  const localNames = new Set(local.map(({ metadata }) => metadata.name))
  const durable = claims.filter(({ metadata, spec }) => spec.volumeName && controllerOf(metadata)?.kind !== 'Pod')
  const stateful = units.filter((unit) => expectsBackups(unit, policyFor(backupPolicies, unit.metadata)))
  return [...durable, ...stateful].flatMap(({ metadata, spec }) => {
    const source = sourceFor(metadata)
    const subject = sourceKey(source)
    if ('volumeName' in spec && !localNames.has(spec.volumeName ?? ''))
      return about(subject, exempt('not stored on a machine; back it up on its server'))
    const policy = policyFor(backupPolicies, metadata)
    return about(
      subject,
      policy?.spec.suspend
        ? exempt(`excluded by backuppolicy/${policy.metadata.name}`)
        : judge(source, policy, metadata.creationTimestamp),
    )
  })
}

function scheduleCommand(policy: Readonly<BackupPolicy> | undefined, ...args: string[]): CommandPart {
  return { prefix: `flotilla volume schedule ${policy?.metadata.name ?? '--all'}`, args }
}

/** The files of a DaemonSet belong to their machine, and are not needed after its loss. */
function judgeHostPaths(pods: Facts['pods']): Finding[] {
  const checked = pods.filter((pod) => isActive(pod) && controllerOf(pod.metadata)?.kind !== 'DaemonSet')
  const byWorkload = groupBy(checked, (pod) => formatRef({ kind: 'Pod', ...pod.metadata, ...ownerChain(pod).at(-1) }))
  return [...byWorkload].flatMap(([subject, members]) => {
    const paths = [...new Set(members.flatMap(listDataHostPaths))].join(', ')
    if (paths === '') return []
    return about(subject, failed(`its hostPath ${paths} is not backed up; use a claim, or mount it read-only`))
  })
}

const volumeBackups = defineItem({
  id: 'volume-backups',
  title: 'Each volume has a schedule and a recent backup',
  needs: [...VOLUME_FACTS, 'backups', 'copies', 'pods', 'now'],
  judge: (facts) => [
    ...judgeVolumes(facts, (source, policy, creationTime) => {
      if (policy === undefined) return failed('not selected by a BackupPolicy', scheduleCommand(policy))
      const backUp = `flotilla volume backup ${shellWord(sourceKey(source))}`
      const { backups, copies, now } = facts
      const { latest, latestOfCurrent, problems } = judgeBackups(source, { backups, copies, policy, creationTime, now })
      const [problem] = problems
      const missing = latest ? 'no backup of its current data yet' : 'no backup yet'
      const omission = latestOfCurrent && findOmittedMountWarning(latestOfCurrent)
      if (problem === undefined && omission) return failed(omission)
      if (problem === undefined) return latestOfCurrent ? undefined : failed(missing, backUp)
      // Another backup would be just as empty, so the user has to decide.
      const explain = `flotilla why ${shellWord(sourceKey(source))}`
      return failed(problem.message, problem.reason === 'BackupEmpty' ? explain : backUp)
    }),
    ...judgeHostPaths(facts.pods),
  ],
})

const restoreTests = defineItem({
  id: 'restore-tests',
  title: 'Each volume has passed a restore test, and is tested on a schedule',
  needs: [...VOLUME_FACTS, 'restoreTests'],
  judge: (facts) =>
    judgeVolumes(facts, (source, policy) => {
      if (policy?.spec.restoreTest?.schedule === undefined)
        return failed('no scheduled restore test', scheduleCommand(policy, "--restore-tests '0 5 * * 0'"))
      const check = `flotilla volume check ${shellWord(sourceKey(source))}`
      const failure = checkRestoreTest(source, facts.restoreTests)
      if (failure) return failed(failure.message, check)
      return lastTestSuccessTime(facts.restoreTests, source)
        ? undefined
        : failed('no restore test has passed yet', check)
    }),
})

export const BACKUP_ITEMS: readonly Item[] = [repository, volumeBackups, restoreTests]
