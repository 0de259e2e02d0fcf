/** Waits after a step until every application answers through every machine, and Flotilla reports nothing to wait for. */

import type { Machine } from '../../../crds/machine/machine.ts'
import { type FleetReport, formatRef } from '../../../lib/domain/diagnosis/report.ts'
import { REPEATED_CRASHES } from '../../../lib/domain/machines/host-crash.ts'
import { APPLICATIONS, SHOP, STORES, VOLUMES } from './applications.ts'
import { backUp } from './kinds/data.ts'
import { type Operator, patienceMs } from './operator.ts'
import { findOrderError } from './shop.ts'

export interface Unsettled {
  /** The requests that failed. */
  readonly unanswered: readonly string[]
  /** By object. */
  readonly reported: ReadonlyMap<string, string>
}

const POLL_MS = 2_000

async function findUnanswered({ run }: Operator): Promise<string[]> {
  const probes = [...run.fleet.members.keys()].flatMap((host) =>
    APPLICATIONS.map((application) =>
      run.clients.fetch(application, host).then(
        () => [],
        ({ message }: Error) => [`${application} does not answer through ${host}: ${message}`],
      ),
    ),
  )
  const unanswered = (await Promise.all(probes)).flat()
  const orderError = findOrderError(run.evidence)
  return orderError === undefined ? unanswered : [...unanswered, `${SHOP} fails under its name: ${orderError}`]
}

async function findReported(operator: Operator): Promise<Map<string, string>> {
  const { problems, progressing } = await operator.query<FleetReport>('flotilla status')
  // The schedule itself crashes the hosts, and that report lasts an hour.
  const unexpected = problems.filter(({ cause }) => cause.reason !== REPEATED_CRASHES)
  return new Map([
    ...progressing.map(({ object, message }) => [formatRef(object), message] as const),
    ...unexpected.map(({ object, cause }) => [formatRef(object), `${cause.reason}: ${cause.message}`] as const),
  ])
}

/** A backup that a disturbance has failed stays a problem until its retry, which the manual's remedies bring forward. */
async function repeatFailedBackups(operator: Operator, reported: Unsettled['reported']): Promise<void> {
  if (/^(?:Server|Image)BackupFailed/.test(reported.get('backuprepository/default') ?? ''))
    await operator.achieve('flotilla backups enable')
  const failed = [...reported].flatMap(([object, text]) => (text.startsWith('BackupFailed') ? object : []))
  const nameOf = (reference: string): string | undefined => reference.split('/').at(-1)
  for (const store of STORES)
    if (VOLUMES[store].some((volume) => failed.some((object) => nameOf(object) === nameOf(volume))))
      await backUp(operator, store)
  if (failed.some((object) => object.includes(`/${SHOP}/`)))
    await operator.achieve(`flotilla volume backup statefulset/pg -n ${SHOP}`)
}

/** The schedule crashes the same hosts again and again, so their hold-backs would outlast the wait. */
async function endRepeatedHoldBacks(operator: Operator): Promise<void> {
  const { items } = await operator.query<{ items: Machine[] }>('flotilla get machines')
  for (const { metadata, status } of items) {
    const isFlapping = status?.isolation?.phase === 'HeldBack' && status.isolation.failures > 1
    if (isFlapping) await operator.achieve(`flotilla uncordon ${metadata.name}`)
  }
}

/** Ignores the objects in `known`, which have already failed an earlier step. */
export async function settle(operator: Operator, known: ReadonlySet<string>): Promise<Unsettled> {
  const { fleet } = operator.run
  // A new host must copy the database's image of 290 MB before it can rebuild a member.
  const limitMs = operator.hasAddedHost ? 2 * patienceMs() : patienceMs()
  for (const endMs = Date.now() + limitMs; ; await operator.pause(POLL_MS)) {
    const unanswered = await findUnanswered(operator)
    const isLate = Date.now() > endMs
    if (unanswered.length > 0 && !isLate) continue
    await endRepeatedHoldBacks(operator)
    const reported = await findReported(operator)
    for (const object of known) reported.delete(object)
    if (reported.size === 0 || isLate) {
      if (unanswered.length === 0) for (const host of fleet.members.keys()) fleet.published.add(host)
      return { unanswered, reported }
    }
    await repeatFailedBackups(operator, reported)
  }
}
