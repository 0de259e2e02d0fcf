/** `flotilla volume move`, and the moves of a drain. */

import { stateDirectories } from '../../../crds/backup/state-directories.ts'
import { type BackupSource, sourceFor, sourceKey } from '../../../crds/backup/volume-backup.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import { findDrainGroups } from '../../../crds/machine/drain.ts'
import { directoryMachine } from '../../../crds/machine/volume-directories.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { readXFleet } from '../../../crds/unit/x-fleet.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { CLAIMS, PODS, type ResourceType, UNITS, VOLUMES, WORKLOAD_TYPES } from '../../../lib/client/resources.ts'
import { findClaimGroup, type Workload } from '../../../lib/workloads/claim-groups.ts'
import { readObjectIfExists } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { list, parseSource } from './backups.ts'
import { noteReplacedData } from './replaced-data.ts'
import { runTransfers, type TransferRequest } from './transfers.ts'

interface Options {
  readonly namespace?: string
  readonly to: string
}

/** A Unit, or claims that move together. */
type Application = readonly BackupSource[]
/** Undefined if the user may not list volumes. */
type Volumes = readonly PersistentVolume[] | undefined

const REPLICATION_CONTROLLERS: ResourceType = {
  ...PODS,
  kind: 'ReplicationController',
  plural: 'replicationcontrollers',
}

/** Moves one application at a time. Returns 1 if any has failed. */
export async function move(session: Session, words: readonly string[], options: Options): Promise<number> {
  const { namespace = session.api.namespace, to } = options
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
  for (const application of applications) {
    const transfers = await runTransfers(session, toRequests(application, to), session.out.line)
    if (transfers) noteReplacedData(session, transfers)
    else exitCode = 1
  }
  return exitCode
}

/** For `drain --move-volumes`. Moves one application at a time, and returns false at the first failure. */
export async function moveVolumesOff(session: Session, machine: string, isRemoval: boolean): Promise<boolean> {
  const volumes = await list<PersistentVolume>(session, VOLUMES)
  const claims: BackupSource[] = []
  for (const claim of claimsOn(machine, volumes)) if (await outlivesItsPod(session, claim)) claims.push(claim)
  const units = selectStatefulUnits(machine, await list<Unit>(session, UNITS), isRemoval)
  for (const application of await groupByApplication(session, [...claims, ...units], volumes))
    if (!(await runTransfers(session, toRequests(application), session.out.note))) return false
  return true
}

function toRequests(application: Application, machineName?: string): TransferRequest[] {
  return application.map((target) => ({ target, spec: { machineName } }))
}

/** The claims that are bound to a provisioned directory on the machine. */
function claimsOn(machine: string, volumes: Volumes = []): BackupSource[] {
  const bound = volumes.filter((volume) => directoryMachine(volume) === machine && volume.status?.phase === 'Bound')
  return bound.map(({ spec }) => {
    const { namespace = '', name = '' } = spec.claimRef ?? {}
    return { kind: 'PersistentVolumeClaim', namespace, name }
  })
}

async function outlivesItsPod({ api, signal }: Session, { namespace, name }: BackupSource): Promise<boolean> {
  const claim = await readObjectIfExists(api, CLAIMS, name, { namespace, signal })
  return claim !== undefined && !claim.metadata.ownerReferences?.some(({ kind }) => kind === 'Pod')
}

/**
 * One Unit with state from each MachineOf group, whose transfer moves the whole group. A group that a drain does not
 * start elsewhere stays with its state, unless the machine is removed.
 */
function selectStatefulUnits(machine: string, units: readonly Unit[], isRemoval: boolean): BackupSource[] {
  // `failover: none` keeps a Unit with its state, which a move does too.
  const unpinned = units.map((unit): Unit => ({ ...unit, spec: { ...unit.spec, failover: 'reschedule' } }))
  return findDrainGroups(machine, unpinned)
    .filter((group) => isRemoval || (group.blockedReason === undefined && !group.units.some(isPinnedByID)))
    .flatMap((group) => group.units.find((unit) => stateDirectories(unit).length > 0) ?? [])
    .map(({ metadata }) => sourceFor(metadata))
}

function isPinnedByID({ metadata, spec }: Readonly<Unit>): boolean {
  return Boolean(spec.placement?.machineID || readXFleet(spec.content, spec.unitName ?? metadata.name).machineId)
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
  const listVisible = async <T>(type: ResourceType): Promise<T[]> =>
    (await list<T>(session, type, namespace).catch(ignoreApiError(403))) ?? []
  const pods = await listVisible<Pod>(PODS)
  const workloads = await Promise.all([...WORKLOAD_TYPES, REPLICATION_CONTROLLERS].map(listVisible<Workload>))
  const claims = await listVisible<PersistentVolumeClaim>(CLAIMS)
  const provisioned = new Set(claims.filter((one) => isProvisioned(one, volumes)).map(({ metadata }) => metadata.name))
  const scope = { namespace, pods, workloads: workloads.flat() }
  const { claimNames } = findClaimGroup(claim.name, scope, (name) => provisioned.has(name))
  return claimNames.map((name) => ({ ...claim, name }))
}

function isProvisioned({ spec: { volumeName = '' } }: PersistentVolumeClaim, volumes: Volumes): boolean {
  if (volumes === undefined) return volumeName.startsWith('pvc-')
  return volumes.some((volume) => volume.metadata.name === volumeName && directoryMachine(volume) !== undefined)
}
