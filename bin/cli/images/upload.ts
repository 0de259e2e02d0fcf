/** Gets fleet-wide images to the agents. One machine of each architecture receives the layers, and the others copy them. */
import { Readable } from 'node:stream'
import type WebSocket from 'ws'
import { hasAgentFeature, IMAGE_LAYERS } from '../../../crds/machine/agent-features.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { captureOutput } from '../../../lib/client/exec.ts'
import { MACHINES, objectPath } from '../../../lib/client/resources.ts'
import {
  attachImageSession,
  COPY_IMAGE,
  IMAGE_LOAD_PATH,
  PARTIAL_LOAD,
  RECORDED_LOAD,
} from '../../../lib/domain/agent-api/images.ts'
import { LAYER_OFFER, offerLayers } from '../../../lib/domain/images/layer-offer.ts'
import { selectBuilds } from '../../../lib/domain/images/oci-layout.ts'
import { recordName } from '../../../lib/domain/images/record-name.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import type { Session } from '../client/session.ts'
import { listChainIds, planUpload, sendUntilIntact, type Transfer, type UploadPlan } from './transfer.ts'

export interface Uploaded {
  readonly machine: string
  readonly names: readonly string[]
}

export type UploadOutcome = Uploaded | { readonly machine: string; readonly error: unknown }

interface Distribution {
  readonly machines: readonly string[]
  readonly fleet: readonly Machine[]
  /** Records the images, and waits until these first receivers report them. Not called if there are none. */
  publish(holders: readonly string[]): Promise<void>
}

interface Target {
  readonly machine: string
  readonly architecture: string | undefined
  readonly plan: UploadPlan
  readonly canCopy: boolean
}

const CONCURRENCY = 4
const OFFER_CONCURRENCY = 16

/** The outcomes are in the order of `machines`. */
export async function distributeImages(
  session: Session,
  transfer: Transfer,
  { machines, fleet, publish }: Distribution,
): Promise<UploadOutcome[]> {
  const outcomes = new Map<string, UploadOutcome>()
  const holders: string[] = []
  const uploadTo = async ({ machine, plan }: Target): Promise<void> => {
    try {
      const names = await sendUntilIntact(plan, (current) => upload(session, transfer, machine, current))
      outcomes.set(machine, { machine, names })
      holders.push(machine)
    } catch (error) {
      session.signal.throwIfAborted()
      outcomes.set(machine, { machine, error })
    }
  }

  const targets: Target[] = []
  await forEachConcurrently(machines, OFFER_CONCURRENCY, async (machine) => {
    try {
      targets.push(await planTarget(session, transfer, machine, fleet))
    } catch (error) {
      session.signal.throwIfAborted()
      outcomes.set(machine, { machine, error })
    }
  })
  // A machine that has all layers needs only the configurations.
  const direct = targets.filter(({ canCopy, plan }) => !canCopy || plan.missing.length === 0)
  await forEachConcurrently(direct, CONCURRENCY, uploadTo)
  const ranked = targets.toSorted((a, b) => a.plan.missing.length - b.plan.missing.length)
  for (const group of groupBy(ranked, ({ architecture }) => architecture).values()) {
    const hasHolder = (): boolean => group.some(({ machine }) => holders.includes(machine))
    for (const target of group) if (!hasHolder() && !outcomes.has(target.machine)) await uploadTo(target)
  }

  if (holders.length > 0) await publish(holders)
  const remaining = targets.filter(({ machine }) => !outcomes.has(machine))
  await forEachConcurrently(remaining, CONCURRENCY, async (target) => {
    try {
      outcomes.set(target.machine, await requestCopies(session, target))
    } catch {
      await uploadTo(target)
    }
  })
  return machines.flatMap((machine) => outcomes.get(machine) ?? [])
}

/** Rejects if the agent cannot be reached. */
async function planTarget(
  session: Session,
  { source }: Transfer,
  machine: string,
  fleet: readonly Machine[],
): Promise<Target> {
  const object = fleet.find(({ metadata }) => metadata.name === machine)
  const architecture = object?.status?.architecture
  const builds = selectBuilds(source.builds, architecture)
  const isLegacy = object !== undefined && !hasAgentFeature(object, IMAGE_LAYERS)
  // Without a record, or an agent that reads its digests, only Docker can resolve them.
  const prefersOriginal = builds.some(
    ({ digests, references }) => digests.length > 0 && (isLegacy || references.length === 0),
  )
  if (isLegacy || prefersOriginal)
    return { machine, architecture, plan: { ...planUpload(builds), prefersOriginal }, canCopy: false }
  const socket = await openSession(session, machine, { [LAYER_OFFER]: 'true' })
  const offer = { chainIds: listChainIds(builds), architecture: architecture ?? '' }
  // If the cause of a failed offer also prevents the load, the upload reports it.
  const report = await offerLayers(socket, offer, session.signal).catch(() => undefined)
  // Machines share only recorded images, and one without a name has no record.
  const canCopy = builds.every(({ references }) => references.length > 0)
  return { machine, architecture, plan: planUpload(builds, report?.present), canCopy }
}

function upload(session: Session, transfer: Transfer, machine: string, plan: UploadPlan): Promise<string[]> {
  const query = { [RECORDED_LOAD]: 'true', ...(plan.omitted.length > 0 && { [PARTIAL_LOAD]: 'true' }) }
  return transfer.send(plan, (archive) => runLoad(session, machine, query, archive))
}

async function requestCopies(session: Session, { machine, plan: { builds } }: Target): Promise<Uploaded> {
  for (const { references, architecture } of builds)
    for (const reference of references) {
      const name = recordName({ reference, ...(architecture && { architecture }) })
      await runLoad(session, machine, { [COPY_IMAGE]: name }, Readable.from([]))
    }
  return { machine, names: builds.flatMap(({ references }) => references) }
}

/** Returns the names of the images, as the machine reports them. */
async function runLoad(
  session: Session,
  machine: string,
  query: Record<string, string>,
  stdin: Readable,
): Promise<string[]> {
  const socket = await openSession(session, machine, query)
  const { stdout } = await captureOutput((output) => attachImageSession(socket, { ...output, stdin }, session.signal))
  return stdout.split('\n').filter(Boolean)
}

function openSession({ api, signal }: Session, machine: string, query: Record<string, string>): Promise<WebSocket> {
  return api.openSocket(`${objectPath(MACHINES, machine)}${IMAGE_LOAD_PATH}?${new URLSearchParams(query)}`, signal)
}
