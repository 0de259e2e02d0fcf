/** `flotilla volume move`. */

import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { CLAIMS, PODS, type ResourceType, VOLUMES, WORKLOAD_TYPES } from '../../../lib/client/resources.ts'
import { findClaimGroup, type Workload } from '../../../lib/workloads/claim-groups.ts'
import { claimsOn } from '../../../lib/workloads/machine-data.ts'
import type { Session } from '../client/session.ts'
import { type Application, awaitRecovery, countExpectedReplicas } from './application.ts'
import { list, listIfAllowed, parseSource } from './backups.ts'
import { noteReplacedData, noteRevert } from './replaced-data.ts'
import { runTransfers, type TransferRequest } from './transfers.ts'

interface Options {
  readonly namespace?: string
  readonly to: string
  readonly timeout: string
}

/** Undefined if the user may not list volumes. */
type Volumes = readonly PersistentVolume[] | undefined

const REPLICATION_CONTROLLERS: ResourceType = {
  ...PODS,
  kind: 'ReplicationController',
  plural: 'replicationcontrollers',
}

/** Moves one application at a time, and stops at one that does not recover. Returns 1 if any has failed. */
export async function move(session: Session, words: readonly string[], options: Options): Promise<number> {
  const { namespace = session.api.namespace, to } = options
  const timeoutMs = parseTimeoutMs(options.timeout)
  const named = words.map((word) => parseSource(word, namespace))
  const volumes = await list<PersistentVolume>(session, VOLUMES).catch(ignoreApiError(403))
  const applications = await groupByApplication(session, named, volumes)

  const accounted = new Set([...named, ...claimsOn(to, volumes)].map(sourceKey))
  const incomplete = applications.find((members) => members.some((member) => !accounted.has(sourceKey(member))))
  if (incomplete) {
    const command = `flotilla volume move ${incomplete.map(sourceKey).join(' ')} --to ${to}`
    throw new Error(`a pod uses these claims together, so they must move together: ${command}`)
  }

  let exitCode = 0
  for (const [index, application] of applications.entries()) {
    const expected = await countExpectedReplicas(session, application)
    const transfers = await runTransfers(session, toRequests(application, to))
    if (transfers === undefined) {
      exitCode = 1
    } else if (await awaitRecovery(session, application, expected, timeoutMs)) {
      await noteReplacedData(session, transfers)
    } else {
      await noteRevert(session, transfers)
      const skipped = applications.slice(index + 1).flat()
      if (skipped.length > 0) session.out.note(`not moved: ${skipped.map(sourceKey).join(', ')}`)
      return 1
    }
  }
  return exitCode
}

function toRequests(application: Application, machineName: string): TransferRequest[] {
  return application.map((target) => ({ target, spec: { machineName } }))
}

async function groupByApplication(
  session: Session,
  sources: readonly BackupSource[],
  volumes: Volumes,
): Promise<Application[]> {
  const applications: Application[] = []
  const grouped = new Set<string>()
  for (const source of sources) {
    if (grouped.has(sourceKey(source))) continue
    const members = source.kind === 'Unit' ? [source] : await findClaimsMovingWith(session, source, volumes)
    for (const member of members) grouped.add(sourceKey(member))
    applications.push(members)
  }
  return applications
}

/** The claim, and the provisioned claims that share a pod or a pod template with it. The controller checks this too. */
async function findClaimsMovingWith(session: Session, claim: BackupSource, volumes: Volumes): Promise<Application> {
  const { namespace } = claim
  const pods = await listIfAllowed<Pod>(session, PODS, namespace)
  const workloadTypes = [...WORKLOAD_TYPES, REPLICATION_CONTROLLERS]
  const workloads = await Promise.all(workloadTypes.map((type) => listIfAllowed<Workload>(session, type, namespace)))
  const claims = await listIfAllowed<PersistentVolumeClaim>(session, CLAIMS, namespace)
  const provisioned = new Set(claims.filter((one) => isProvisioned(one, volumes)).map(({ metadata }) => metadata.name))
  const scope = { namespace, pods, workloads: workloads.flat() }
  const { claimNames } = findClaimGroup(claim.name, scope, (name) => provisioned.has(name))
  return claimNames.map((name) => ({ ...claim, name }))
}

function isProvisioned({ spec: { volumeName = '' } }: PersistentVolumeClaim, volumes: Volumes): boolean {
  if (volumes === undefined) return volumeName.startsWith('pvc-')
  return volumes.some((volume) => volume.metadata.name === volumeName && directoryMachine(volume) !== undefined)
}
