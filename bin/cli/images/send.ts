/** Loads an archive into the fleet: checks it, sends it to the machines, and records the names of its images. */
import type { Readable } from 'node:stream'
import { DEFAULT_COPIES, type LoadedImage, type LoadedImageSpec } from '../../../crds/image/loaded-image.ts'
import { hasAgentFeature, IMAGE_SHARING } from '../../../crds/machine/agent-features.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { ArchivedImage } from '../../../lib/images/archive.ts'
import { canRun, holdsImage, lacksDocker } from '../../../lib/images/holders.ts'
import { isMachineReady } from '../../../lib/workloads/machine-state.ts'
import { describeFailure } from '../client/api.ts'
import type { Session } from '../client/session.ts'
import { type ArchiveFile, spoolArchive } from './archive-file.ts'
import { awaitMachines, listMachines, listRecords, SERVER_TOO_OLD } from './fleet.ts'
import { inspectArchive } from './inspect-archive.ts'
import { findRecord, writeRecord } from './record.ts'
import { type Uploaded, uploadArchive } from './upload.ts'

export interface SendOptions {
  /** Default: all machines that are Ready and can run one of the images. */
  readonly machines?: readonly string[] | undefined
  /** Precedes the progress. */
  readonly label?: string
}

interface MachineProblem {
  readonly machine: string
  readonly reason: string
}

export interface SendResult {
  readonly loaded: readonly Uploaded[]
  /** Machines that cannot run the images, or are down and copy them later. */
  readonly skipped: readonly MachineProblem[]
  readonly failed: readonly MachineProblem[]
  /** The names that stood for another build before. */
  readonly replaced: readonly string[]
  readonly warnings: readonly string[]
}

interface RecordPlan {
  readonly specs: readonly LoadedImageSpec[]
  readonly replaced: readonly string[]
  /** Why the load cannot be recorded. */
  readonly obstacle?: string
}

const DOWN = 'it is down, and copies the image when it needs it'

/** Throws unless at least one machine has received the archive. `openStream` is called once. */
export async function sendArchive(
  session: Session,
  openStream: () => Readable,
  options: SendOptions = {},
): Promise<SendResult> {
  await using file = await spoolArchive(session, openStream())
  const result = await sendArchiveFile(session, file, options)
  if (result.loaded.length > 0) return result
  const reasons = [...result.failed, ...result.skipped].map(({ machine, reason }) => `${machine}: ${reason}`)
  throw new Error(['no machine received the image:', ...reasons].join('\n  '))
}

/** Changes nothing if the archive is damaged or has an image that no machine can run. */
export async function sendArchiveFile(session: Session, file: ArchiveFile, options: SendOptions): Promise<SendResult> {
  const fleet = await listMachines(session)
  const chosen = [...new Set(options.machines)]
  const isChosen = chosen.length > 0
  const candidates = fleet.filter(({ metadata }) => !isChosen || chosen.includes(metadata.name))
  if (fleet.length === 0 && !isChosen) throw new Error('there are no machines to load the archive on')
  const architectures = new Map(candidates.map(({ metadata, status }) => [metadata.name, status?.architecture]))
  const archive = await inspectArchive(file, [...architectures.values()], session.signal)
  const { images } = archive
  for (const image of images) requireArchitecture(image, candidates)
  const plan = await planRecords(session, images, isChosen ? 1 : DEFAULT_COPIES)
  const isRecorded = plan.obstacle === undefined
  const mayCopyLater = isRecorded && !isChosen

  const excluded = candidates.flatMap((machine): MachineProblem[] => {
    const reason = mayCopyLater && !isMachineReady(machine) ? DOWN : explainUnsuitable(machine, images)
    return reason ? [{ machine: machine.metadata.name, reason }] : []
  })
  const skipped = isChosen ? [] : [...excluded]
  const failed = isChosen ? [...excluded] : []
  const names = isChosen ? chosen : fleet.map(({ metadata }) => metadata.name)
  const machines = names.filter((name) => !excluded.some(({ machine }) => machine === name))
  const uploaded: Uploaded[] = []
  const convert = (chunks: AsyncIterable<Buffer>, machine: string): AsyncIterable<Buffer> =>
    archive.convert(chunks, architectures.get(machine))
  for (const outcome of await uploadArchive(session, file, { machines, isRecorded, convert, label: options.label })) {
    const { machine } = outcome
    if (!('error' in outcome)) uploaded.push(outcome)
    else if (mayCopyLater && isApiError(outcome.error, 503)) skipped.push({ machine, reason: DOWN })
    else failed.push({ machine, reason: describeFailure(outcome.error) })
  }
  if (uploaded.length === 0) return { loaded: [], skipped, failed, replaced: [], warnings: [] }

  for (const spec of plan.specs) await writeRecord(session, spec)
  const receivers = fleet.filter(({ metadata }) => uploaded.some(({ machine }) => machine === metadata.name))
  const unconfirmed = await awaitConfirmation(session, receivers, plan.specs)
  return {
    loaded: uploaded.filter(({ machine }) => !unconfirmed.includes(machine)),
    skipped,
    failed: [...failed, ...unconfirmed.map((machine) => ({ machine, reason: describeUnconfirmed(machine) }))],
    replaced: plan.replaced,
    warnings: listWarnings(plan, receivers),
  }
}

function requireArchitecture({ references, id, architecture }: ArchivedImage, machines: readonly Machine[]): void {
  const architectures = [...new Set(machines.map(({ status }) => status?.architecture))]
  if (machines.length === 0 || architectures.some((candidate) => canRun(candidate, architecture))) return
  throw new Error(
    `${references[0] ?? id} is for the architecture ${architecture}, but the machines are ${architectures.join(' and ')}; build it with "docker build --platform linux/${architectures[0]}"`,
  )
}

function explainUnsuitable(machine: Machine, images: readonly ArchivedImage[]): string | undefined {
  if (lacksDocker(machine)) return `its Docker is not available; run "flotilla why machine/${machine.metadata.name}"`
  const own = machine.status?.architecture
  if (images.some(({ architecture }) => canRun(own, architecture))) return undefined
  return `its architecture is ${own}, but the image is for ${images[0]?.architecture}`
}

/** A dry run finds a missing permission before any machine is changed. */
async function planRecords(session: Session, images: readonly ArchivedImage[], copies: number): Promise<RecordPlan> {
  const unrecorded = (obstacle: string): RecordPlan => ({ specs: [], replaced: [], obstacle })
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
  let records: readonly LoadedImage[]
  try {
    records = await listRecords(session)
    for (const spec of specs) await writeRecord(session, spec, true)
  } catch (error) {
    if (isApiError(error, 404)) return unrecorded(SERVER_TOO_OLD)
    if (isApiError(error, 403)) return unrecorded(error.message)
    throw error
  }
  const replacing = specs.filter((spec) => (findRecord(records, spec)?.spec.id ?? spec.id) !== spec.id)
  return { specs, replaced: replacing.map(({ reference }) => reference) }
}

/** Waits until each machine has found the recorded IDs in its Docker. Returns those that have not. */
async function awaitConfirmation(
  session: Session,
  receivers: readonly Machine[],
  specs: readonly LoadedImageSpec[],
): Promise<string[]> {
  const tracked = receivers.filter(sharesImages).map(({ metadata }) => metadata.name)
  const isPending = (machine: Machine): boolean =>
    tracked.includes(machine.metadata.name) &&
    specs.some(({ id, architecture }) => canRun(machine.status?.architecture, architecture) && !holdsImage(machine, id))
  return (await awaitMachines(session, isPending)).map(({ metadata }) => metadata.name)
}

function sharesImages(machine: Machine): boolean {
  return hasAgentFeature(machine, IMAGE_SHARING)
}

function describeUnconfirmed(machine: string): string {
  return `it received the archive, but has not confirmed the image's ID; run "flotilla why machine/${machine}"`
}

function listWarnings({ obstacle }: RecordPlan, receivers: readonly Machine[]): string[] {
  const effect = 'pods need imagePullPolicy IfNotPresent or Never'
  if (obstacle) return [`machines will not share or collect these images, and ${effect}: ${obstacle}`]
  const outdated = receivers.filter((machine) => !sharesImages(machine)).map(({ metadata }) => metadata.name)
  if (outdated.length === 0) return []
  return [`the agent on ${outdated.join(', ')} is too old to share images, and its ${effect}; run "flotilla upgrade"`]
}
