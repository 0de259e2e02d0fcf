/** Waits for the server's reports about a workload. */
import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import { Pod, Unit } from '../../../crds/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { type Copy, findCurrent, isUnknownData } from '../../../lib/domain/data-copies/copies.ts'
import { DIAGNOSIS_PATH, type FleetReport } from '../../../lib/domain/diagnosis/report.ts'
import type { Stateful } from '../operator/stateful.ts'
import { listRecords } from '../operator/volumes.ts'
import { eventually } from '../operator/waits.ts'

export function waitForCurrentCopy(workload: Stateful, state: string): Promise<Copy> {
  return eventually(`a current copy that is ${state}`, async () => {
    const current = findCurrent(await listRecords(workload))
    return current?.status?.state === state && current
  })
}

async function hasProblem({ user, owner }: Stateful): Promise<boolean> {
  const { problems } = await user.request<FleetReport>('GET', DIAGNOSIS_PATH)
  return problems.some(({ object, summary }) => object.name === owner.name || summary.includes(sourceKey(owner)))
}

export async function expectProblem(workload: Stateful): Promise<void> {
  await eventually(`a problem of ${workload.name}`, () => hasProblem(workload))
}

export async function expectUnknownData(workload: Stateful): Promise<Copy> {
  const findUnknown = async (): Promise<Copy | undefined> => (await listRecords(workload)).find(isUnknownData)
  const unknown = await eventually(`unknown data of ${workload.name}`, findUnknown)
  await expectProblem(workload)
  return unknown
}

export async function expectNoProblem(workload: Stateful): Promise<void> {
  await eventually(`the end of the problems of ${workload.name}`, async () => !(await hasProblem(workload)))
}

export async function expectUnschedulable({ user, owner: { kind, name, namespace } }: Stateful): Promise<void> {
  await eventually('a refusal by the scheduler', async () => {
    if (kind !== 'Unit') {
      const pod = await user.get(Pod, `${name}-0`, { namespace }).catch(ignoreApiError(404))
      return pod?.status?.conditions?.some(({ reason }) => reason === 'Unschedulable')
    }
    const { metadata, status } = await user.get(Unit, name)
    const scheduled = findCondition(status?.conditions, 'Scheduled')
    return scheduled?.status === 'False' && scheduled.observedGeneration === metadata.generation
  })
}
