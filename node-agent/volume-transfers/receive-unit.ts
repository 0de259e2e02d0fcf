/** Puts a Unit's state in place, and sets aside the state that was there. Every step can be repeated after a crash. */
import { mkdir, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { formatReturnCommand, STATE_ROOT } from '../../crds/backup/state-directories.ts'
import {
  replacedStateSuffix,
  type TransferProgress,
  transferOperation,
  VolumeTransfer,
} from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { isRunning } from '../../lib/agent-api/observed-unit.ts'
import { waitFor } from '../../lib/async/wait-for.ts'
import { formatBytes } from '../../lib/util/quantities.ts'
import { directoryBytes } from '../pods/pressure/usage.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { unitNameOf } from '../units/bound-units.ts'
import { fillStaging, stagedData } from './staging.ts'
import { findSetAside, listSetAside, type Rename, renameAll, resolveStatePath } from './state-paths.ts'
import { retryStep, type Work } from './work.ts'

const STOP_TIMEOUT_MS = 600_000
const MEASURE_TIMEOUT_MS = 1_800_000

/** Does the work of the transfer's phase. A unit that comes from another machine is held by the controller. */
export async function receiveUnit(work: Work): Promise<TransferProgress> {
  const { phase, sourceMachine } = work.transfer.status ?? {}
  if (phase === 'Switching') {
    await install(work)
    const displaced = await describeSetAside(work)
    return { note: displaced && `the state of an earlier run is kept ${displaced}, until you delete it` }
  }
  if (phase === 'Finishing' && !sourceMachine) return replaceInPlace(work)
  switch (transferOperation(work.transfer)) {
    case 'Move':
      return stageMove(work)
    case 'Restore':
    case 'Reset':
      return fillStaging(work)
    case 'Revert':
      if ((await listReverted(work)).length > 0) return {}
      throw new Error('the replaced state is missing; restore a backup instead')
    case 'Import':
      throw new Error('files can be imported only into a claim')
  }
}

async function stageMove(work: Work): Promise<TransferProgress> {
  const paths = (work.transfer.status?.stateDirectories ?? []).map((name) => join(STATE_ROOT, name))
  const { dev } = await stat(STATE_ROOT)
  for (const path of paths) {
    const existing = await statIfExists(path)
    if (existing && existing.dev !== dev)
      throw new Error(`${path} cannot be replaced, because it is not on the file system of ${STATE_ROOT}`)
  }
  const progress = await fillStaging(work)
  // A directory that the source lacks must not be taken over from an earlier run on this machine.
  for (const path of paths) await mkdir(join(stagedData(work), encodeURIComponent(path)), { recursive: true })
  if (work.transfer.status?.phase === 'Copying') for (const path of paths) await refuseToDisplace(path, work)
  return progress
}

/** After a failover or a plain drain, the real state is the one that the unit has left on this machine. */
async function refuseToDisplace(path: string, work: Work): Promise<void> {
  const { transfer, machineName, signal } = work
  // Small files of different sizes occupy the same number of blocks.
  const measure = (directory: string): Promise<number> =>
    directoryBytes(directory, signal, MEASURE_TIMEOUT_MS, 'apparent')
  const existing = await resolveStatePath(path)
  const existingBytes = await measure(existing)
  if (existingBytes === 0) return
  const incoming = join(stagedData(work), encodeURIComponent(path))
  const incomingBytes = await measure(incoming)
  if (existingBytes <= incomingBytes) return
  const sizes = `${formatBytes(existingBytes)}, while the unit now has ${formatBytes(incomingBytes)}`
  throw new Error(
    `${existing} has more data from an earlier run (${sizes}); to move anyway, rename it; ` +
      `to return to it: ${formatReturnCommand(transfer.spec.unitName ?? '', machineName)}`,
  )
}

async function replaceInPlace(work: Work): Promise<TransferProgress> {
  const { client, driver, transfer, signal } = work
  const unit = await retryStep(work, () => client.get(Unit, transfer.spec.unitName ?? '', { signal }))
  const name = unitNameOf(unit)
  const isStopped = async (): Promise<true | undefined> =>
    !isRunning((await driver.observe([name])).get(name)) || undefined
  try {
    await driver.stop([name])
    await waitFor(isStopped, { timeoutMs: STOP_TIMEOUT_MS, everyMs: 100, what: `stopping ${name}`, signal })
    await install(work)
  } finally {
    // A timer or socket may have started the service on the replaced directories.
    if (!(await isStopped())) await driver.restart([name])
    else if (unit.spec.desiredState === 'launched') await driver.start([name])
  }
  const location = await describeSetAside(work)
  const replaced = location && `the replaced data is kept ${location}`
  const note = [transfer.status?.progress?.note, replaced].filter(Boolean).join('; ')
  return { note: note || undefined, replacedState: replaced ? 'Kept' : 'Absent' }
}

async function install(work: Work): Promise<void> {
  const suffix = replacedStateSuffix(work.transfer)
  const incoming = work.transfer.spec.revertTransferName ? await listReverted(work) : await listStaged(work)
  const renames: Rename[] = []
  for (const { from, to } of incoming) {
    const destination = await resolveStatePath(to)
    // After a crash between the renames, the unit may have created the directory again.
    const freeSuffix = (await statIfExists(destination + suffix)) ? `${suffix}-${Date.now()}` : suffix
    if (await statIfExists(destination)) renames.push({ from: destination, to: destination + freeSuffix })
    renames.push({ from, to: destination })
  }
  await renameAll(renames)
}

async function listStaged(work: Work): Promise<Rename[]> {
  const data = stagedData(work)
  const entries = await readdir(data)
  return entries.map((entry) => ({ from: join(data, entry), to: decodeURIComponent(entry) }))
}

async function listReverted(work: Work): Promise<Rename[]> {
  const { metadata, spec, status } = work.transfer
  const call = { namespace: metadata.namespace ?? '', signal: work.signal }
  const reverted = await retryStep(work, () => work.client.get(VolumeTransfer, spec.revertTransferName ?? '', call))
  const renames: Rename[] = []
  for (const name of status?.stateDirectories ?? []) {
    const from = await findSetAside(name, replacedStateSuffix(reverted))
    if (from) renames.push({ from, to: join(STATE_ROOT, name) })
  }
  return renames
}

async function describeSetAside({ transfer, machineName }: Work): Promise<string | undefined> {
  const paths = await listSetAside(transfer.status?.stateDirectories ?? [], replacedStateSuffix(transfer))
  return paths.length > 0 ? `on ${machineName}, in ${paths.join(', ')}` : undefined
}
