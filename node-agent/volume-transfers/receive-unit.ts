/** Puts a Unit's state in place, and sets aside the state that was there. Every step can be repeated after a crash. */
import { mkdir, readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  readsFromSource,
  replacedStateSuffix,
  type TransferProgress,
  transferOperation,
  VolumeTransfer,
} from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { waitFor } from '../../lib/async/wait-for.ts'
import { isRunning } from '../../lib/domain/agent-api/observed-unit.ts'
import { overlaps, STATE_ROOT } from '../../lib/domain/backups/state-directories.ts'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { listMountPoints } from '../../lib/os/mount-points.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { containsFiles } from '../state-copies/locate.ts'
import { unitNameOf } from '../units/bound-units.ts'
import { fillStaging, stagedData } from './staging.ts'
import { findSetAside, listSetAside, type Rename, renameAll, resolveStatePath } from './state-paths.ts'
import { readUnits, retryStep, type Work } from './work.ts'

const STOP_TIMEOUT_MS = 600_000
const MISSING = 'the replaced state is missing; restore a backup instead'

/** Does the work of the transfer's phase. The controller holds the units that the transfer lists. */
export async function receiveUnit(work: Work): Promise<TransferProgress> {
  const { transfer } = work
  const { phase, units } = transfer.status ?? {}
  if (phase === 'Switching') return install(work)
  if (phase === 'Finishing' && units === undefined) return stopAndInstall(work)
  if (readsFromSource(transfer)) return stageMove(work)
  if (transfer.spec.backupName) return fillStaging(work)
  if (transfer.spec.import) throw new Error('files can be imported only into a claim')
  if (transfer.spec.empty) await checkReplaceable(work)
  else if ((await listReverted(work)).length === 0 && !transfer.spec.copyName) throw new Error(MISSING)
  return {}
}

function listPaths({ transfer }: Work): string[] {
  return (transfer.status?.stateDirectories ?? []).map((name) => join(STATE_ROOT, name))
}

async function stageMove(work: Work): Promise<TransferProgress> {
  const progress = await fillStaging(work)
  // A directory that the source lacks must not be taken over from an earlier run on this machine.
  for (const path of listPaths(work)) await mkdir(join(stagedData(work), encodeURIComponent(path)), { recursive: true })
  await syncDirectory(stagedData(work))
  return progress
}

/** Fails a reset before the unit is stopped. */
async function checkReplaceable(work: Work): Promise<void> {
  const mountPoints = await listMountPoints()
  for (const path of await Promise.all(listPaths(work).map(resolveStatePath)))
    if (mountPoints.includes(path) && (await containsFiles([path])))
      throw new Error(`${path} is a mount point, so its files cannot be set aside; move them yourself, then try again`)
}

/** A static Unit cannot be held, so the agent stops and starts it. */
async function stopAndInstall(work: Work): Promise<TransferProgress> {
  const { client, driver, transfer, signal } = work
  const unit = await retryStep(work, () => client.get(Unit, transfer.spec.unitName ?? '', { signal }))
  const name = unitNameOf(unit)
  const isStopped = async (): Promise<true | undefined> =>
    !isRunning((await driver.observe([name])).get(name)) || undefined
  try {
    await driver.stop([name])
    await waitFor(isStopped, { timeoutMs: STOP_TIMEOUT_MS, everyMs: 100, what: `stopping ${name}`, signal })
    return await install(work)
  } finally {
    // A timer or socket may have started the service on the replaced directories.
    if (!(await isStopped())) await driver.restart([name])
    else if (unit.spec.desiredState === 'launched') await driver.start([name])
  }
}

async function install(work: Work): Promise<TransferProgress> {
  const { transfer, machineName, stateCopies } = work
  const { sourceMachine, stateDirectories = [], progress } = transfer.status ?? {}
  const suffix = replacedStateSuffix(transfer)
  const units = await retryStep(work, () => readUnits(work))
  const incoming = transfer.spec.empty ? undefined : await listIncoming(work)
  const replace = (): Promise<void> => (incoming ? putInPlace(incoming, suffix) : createEmpty(listPaths(work), suffix))
  await stateCopies.rename(units, replace, transfer.metadata.uid)

  const paths = await listSetAside(stateDirectories, suffix)
  const subject = transferOperation(transfer) === 'Move' ? 'the state of an earlier run' : 'the replaced data'
  const kept = paths.length > 0 ? `${subject} is kept on ${machineName}, in ${paths.join(', ')}` : undefined
  const note = [progress?.note, kept].filter(Boolean).join('; ') || undefined
  // The machine that the units leave reports the state that it keeps.
  return sourceMachine ? { note } : { note, replacedState: kept ? 'Kept' : 'Absent' }
}

async function putInPlace(incoming: readonly Rename[], suffix: string): Promise<void> {
  const renames: Rename[] = []
  for (const { from, to } of incoming) {
    const destination = await resolveStatePath(to)
    if (await statIfExists(destination)) renames.push(await planSetAside(destination, suffix))
    renames.push({ from, to: destination })
  }
  await renameAll(renames)
}

/** An empty directory stays, because it may be the mount point of a new disk. systemd sets its owner and mode. */
async function createEmpty(paths: readonly string[], suffix: string): Promise<void> {
  const destinations = await Promise.all(paths.map(resolveStatePath))
  const renames: Rename[] = []
  for (const path of destinations) if (await containsFiles([path])) renames.push(await planSetAside(path, suffix))
  await renameAll(renames)
  for (const path of destinations) {
    await mkdir(path, { recursive: true })
    await syncDirectory(dirname(path))
  }
}

async function planSetAside(path: string, suffix: string): Promise<Rename> {
  // After a crash between the renames, the unit may have created the directory again.
  const freeSuffix = (await statIfExists(path + suffix)) ? `${suffix}-${Date.now()}` : suffix
  return { from: path, to: path + freeSuffix }
}

async function listIncoming(work: Work): Promise<Rename[]> {
  if (!readsFromSource(work.transfer) && !work.transfer.spec.backupName) return listReverted(work)
  const data = stagedData(work)
  const entries = await readdir(data)
  return entries.map((entry) => ({ from: join(data, entry), to: decodeURIComponent(entry) }))
}

/** State that was left behind is already in place. */
async function listReverted(work: Work): Promise<Rename[]> {
  const suffix = await findRevertedSuffix(work)
  if (suffix === undefined) return []
  const renames: Rename[] = []
  for (const name of work.transfer.status?.stateDirectories ?? []) {
    const from = await findSetAside(name, suffix)
    if (from) renames.push({ from, to: join(STATE_ROOT, name) })
  }
  return renames
}

async function findRevertedSuffix(work: Work): Promise<string | undefined> {
  const { metadata, spec, status } = work.transfer
  if (spec.copyName) {
    const copy = await work.stateCopies.find(spec.copyName)
    if (copy === undefined || copy.missing) throw new Error(MISSING)
    const names = copy.entry.directories.map(({ name }) => name)
    if (!names.some((name) => status?.stateDirectories?.some((other) => overlaps(name, other))))
      throw new Error(`the unit no longer names the directories of this copy; set StateDirectory=${names.join(' ')}`)
    // After a crash, this copy may be in place while those of the other units are not.
    return copy.suffix ?? status?.keptSuffix
  }
  const call = { namespace: metadata.namespace ?? '', signal: work.signal }
  const reverted = await retryStep(work, () => work.client.get(VolumeTransfer, spec.revertTransferName ?? '', call))
  return replacedStateSuffix(reverted)
}
