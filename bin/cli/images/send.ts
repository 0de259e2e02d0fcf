/** Loads images for the whole fleet: sends them to the machines, and records their names. */
import { DEFAULT_COPIES, type LoadedImage, type LoadedImageSpec } from '../../../crds/image/loaded-image.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { LOADED_IMAGES, MACHINES } from '../../../lib/client/resources.ts'
import type { ArchivedImage } from '../../../lib/domain/images/archive.ts'
import { canRun, holdsImage, lacksDocker } from '../../../lib/domain/images/holders.ts'
import { recordName } from '../../../lib/domain/images/record-name.ts'
import { type SourceDigests, toDigestAnnotations, toDigestLabels } from '../../../lib/domain/images/source-digests.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { createObject, patchObject } from '../../../lib/domain/operations/client/objects.ts'
import type { LoadResult, MachineProblem } from '../../../lib/domain/server-api/namespace-images.ts'
import type { Session } from '../client/session.ts'
import { awaitMachines, listMachines, listRecords, requireFleetImages } from './fleet.ts'
import { requireBuilds } from './source.ts'
import { showProgress, type Transfer } from './transfer.ts'
import { distributeImages, type Uploaded } from './upload.ts'

interface RecordPlan {
  readonly specs: readonly LoadedImageSpec[]
  readonly replaced: readonly string[]
}

const DOWN = 'it is down, and copies the image when it needs it'

/** Rejects unless the user may load images for the whole fleet, on these machines or else on all. */
export function requireFleetLoad(session: Session, machines: readonly string[] = []): Promise<void> {
  const upload = { verb: 'create', group: MACHINES.group, resource: MACHINES.plural, subresource: 'images' }
  const uploads = machines.length > 0 ? machines.map((name) => ({ ...upload, name })) : [upload]
  return requireFleetImages(session, ['create', 'patch'], uploads)
}

/**
 * Without `machineNames`, sends to all machines that are Ready and can run one of the images. Changes nothing if no
 * machine can run one of them.
 */
export async function sendToFleet(
  session: Session,
  transfer: Transfer,
  machineNames: readonly string[] = [],
): Promise<LoadResult> {
  const fleet = await listMachines(session)
  const chosen = [...new Set(machineNames)]
  const isChosen = chosen.length > 0
  const candidates = fleet.filter(({ metadata }) => !isChosen || chosen.includes(metadata.name))
  if (fleet.length === 0 && !isChosen) throw new Error('there are no machines to load the archive on')
  const images = requireBuilds(transfer.source, [...new Set(candidates.map(({ status }) => status?.architecture))])
  const plan = await planRecords(session, images, isChosen ? 1 : DEFAULT_COPIES)
  const mayCopyLater = !isChosen

  const excluded = candidates.flatMap((machine): MachineProblem[] => {
    const reason = mayCopyLater && !isMachineReady(machine) ? DOWN : explainUnsuitable(machine, images)
    return reason ? [{ machine: machine.metadata.name, reason }] : []
  })
  const skipped = isChosen ? [] : [...excluded]
  const failed = isChosen ? [...excluded] : []
  const names = isChosen ? chosen : fleet.map(({ metadata }) => metadata.name)
  const machines = names.filter((name) => !excluded.some(({ machine }) => machine === name))
  const uploaded: Uploaded[] = []
  const publish = async (holders: readonly string[]): Promise<void> => {
    for (const spec of plan.specs) {
      const sources = images.filter(({ id }) => id === spec.id)
      await writeRecord(session, spec, { sources })
    }
    if (holders.length < machines.length) await awaitConfirmation(session, holders, plan.specs)
  }
  using _progress = showProgress(session, transfer)
  for (const outcome of await distributeImages(session, transfer, { machines, fleet, publish })) {
    const { machine } = outcome
    if (!('error' in outcome)) uploaded.push(outcome)
    else if (mayCopyLater && isApiError(outcome.error, 503)) skipped.push({ machine, reason: DOWN })
    else failed.push({ machine, reason: describeFailure(outcome.error) })
  }
  if (uploaded.length === 0) return { loaded: [], skipped, failed, replaced: [], warnings: [] }

  const receivers = uploaded.map(({ machine }) => machine)
  const unconfirmed = await awaitConfirmation(session, receivers, plan.specs)
  return {
    loaded: uploaded.filter(({ machine }) => !unconfirmed.includes(machine)),
    skipped,
    failed: [...failed, ...unconfirmed.map((machine) => ({ machine, reason: describeUnconfirmed(machine) }))],
    replaced: plan.replaced,
    warnings: [],
  }
}

function explainUnsuitable(machine: Machine, images: readonly ArchivedImage[]): string | undefined {
  if (lacksDocker(machine)) return `its Docker is not available; run "flotilla why machine/${machine.metadata.name}"`
  const own = machine.status?.architecture
  if (images.some(({ architecture }) => canRun(own, architecture))) return undefined
  return `its architecture is ${own}, but the image is for ${images[0]?.architecture}`
}

/** A dry run finds a refusal before any machine is changed. */
async function planRecords(session: Session, images: readonly ArchivedImage[], copies: number): Promise<RecordPlan> {
  const loadedAt = new Date().toISOString()
  const specs = images.flatMap(({ references, id, architecture, sizeBytes }) =>
    references.map((reference) => ({
      reference,
      id,
      ...(architecture && { architecture }),
      sizeBytes,
      loadedAt,
      copies,
    })),
  )
  const records = await listRecords(session)
  for (const spec of specs) await writeRecord(session, spec, { isDryRun: true })
  const replacing = specs.filter((spec) => (findRecord(records, spec)?.spec.id ?? spec.id) !== spec.id)
  return { specs, replaced: replacing.map(({ reference }) => reference) }
}

/** Waits until each machine has found the recorded IDs in its Docker. Returns those that have not. */
async function awaitConfirmation(
  session: Session,
  receivers: readonly string[],
  specs: readonly LoadedImageSpec[],
): Promise<string[]> {
  const isPending = (machine: Machine): boolean =>
    receivers.includes(machine.metadata.name) &&
    specs.some(({ id, architecture }) => canRun(machine.status?.architecture, architecture) && !holdsImage(machine, id))
  return (await awaitMachines(session, isPending)).map(({ metadata }) => metadata.name)
}

function describeUnconfirmed(machine: string): string {
  return `it received the archive, but has not confirmed the image's ID; run "flotilla why machine/${machine}"`
}

interface RecordOptions {
  readonly sources?: readonly SourceDigests[]
  readonly isDryRun?: boolean
}

/** Names and IDs come from the archive, never from a machine. */
async function writeRecord(
  { api, signal }: Session,
  spec: LoadedImageSpec,
  { sources = [], isDryRun }: RecordOptions,
): Promise<void> {
  const name = recordName(spec)
  const labels = toDigestLabels(spec.reference, sources)
  const metadata = { name, labels, annotations: toDigestAnnotations(spec.id, sources) }
  try {
    await createObject(api, LOADED_IMAGES, { metadata, spec }, { isDryRun, signal })
  } catch (error) {
    if (!isApiError(error, 409)) throw error
    await patchObject(api, LOADED_IMAGES, name, { body: { metadata, spec }, isDryRun, signal })
  }
}

function findRecord(records: readonly LoadedImage[], spec: LoadedImageSpec): LoadedImage | undefined {
  return records.find(({ metadata }) => metadata.name === recordName(spec))
}
