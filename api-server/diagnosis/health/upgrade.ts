/** The health of the Upgrade. */
import { currentStatus, hasFailed, isFinished, isLeftOut, type Upgrade } from '../../../crds/upgrade/upgrade.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { describeProblem, UPGRADE_OPERATION } from '../../../lib/domain/upgrade/progress.ts'
import { failed, HEALTHY, PROGRESSING, toBriefAssessment, withOperation } from './result.ts'

const RETRY = 'fix the cause, and run "flotilla upgrade PACKAGE.deb" again'
const CONTINUES = 'fix the cause; the upgrade then continues by itself'

export function assessUpgrade(upgrade: Readonly<Upgrade>): Assessment {
  const { version, cancel } = upgrade.spec
  const status = currentStatus(upgrade)
  if (status === undefined) {
    const verdict = cancel ? 'is being canceled' : `is waiting to roll out ${version}`
    return withOperation(toBriefAssessment(upgrade, verdict, PROGRESSING), UPGRADE_OPERATION)
  }
  const { phase, message, hosts } = status
  const counts = `${status.upgraded} of ${status.total} hosts run ${version}`
  if (phase === 'RollingOut')
    return withOperation(toBriefAssessment(upgrade, `is ${message}: ${counts}`, PROGRESSING), UPGRADE_OPERATION)
  const verdict = `is ${phase.toLowerCase()}: ${counts}`
  if (isFinished(upgrade)) return toBriefAssessment(upgrade, verdict, HEALTHY)

  const problems = hosts.filter((host) => hasFailed(host) || isLeftOut(host))
  const remedy = problems.every((host) => host.phase === 'Waiting') ? CONTINUES : RETRY
  const assessment = toBriefAssessment(upgrade, verdict, failed(upgrade, `Upgrade${phase}`, message), [remedy])
  return withOperation({ ...assessment, because: problems.flatMap(describeProblem) }, UPGRADE_OPERATION)
}
