/** Finds the journals that units left behind when they moved. Nothing records where they ran, so all machines are queried. */
import type { Unit } from '../../../crds/unit/unit.ts'
import { isBoundByOwner } from '../../../crds/unit/unit-set.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { hasFeature, readMachineInfo } from '../../../lib/domain/operations/client/fleet-info.ts'
import { holderOf } from '../../../lib/domain/operations/units/units.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { readSource } from './journal-source.ts'
import type { Source } from './log-types.ts'
import type { ReadContext } from './stored-lines.ts'

type Client = Pick<ReadContext, 'api' | 'signal' | 'onNotice'>

const MACHINES_AT_ONCE = 16
const PROBE_TIMEOUT_MS = 5_000

/** Returns only the journals that have a line since `notBeforeUs`. Machines that do not answer are named in notices. */
export async function findFormerJournals(
  client: Client,
  units: readonly Readonly<Unit>[],
  notBeforeUs: number,
): Promise<Source[]> {
  const movable = units.filter((unit) => !isBoundByOwner(unit))
  // An older server would return the current machine's journal for every machine.
  if (movable.length === 0 || !(await hasFeature(client, 'LogSearch'))) return []
  const found: Source[] = []
  const probeMachine = async (machine: string): Promise<void> => {
    const covered = new Set(units.filter((unit) => holderOf(unit) === machine).map(systemdName))
    for (const unit of movable) {
      if (covered.has(systemdName(unit))) continue
      covered.add(systemdName(unit))
      const source = { unit: unit.metadata.name, machine, isFormer: true, cursor: undefined, notBeforeUs }
      if (await hasLines(client, source)) found.push(source)
    }
  }
  await forEachConcurrently(await readMachineInfo(client), MACHINES_AT_ONCE, ({ name }) =>
    probeMachine(name).catch((error: unknown) => {
      client.signal.throwIfAborted()
      client.onNotice(`${name} did not answer, so its journal was not searched: ${describeFailure(error)}`)
    }),
  )
  return found
}

function systemdName({ metadata, spec }: Readonly<Unit>): string {
  return spec.unitName ?? metadata.name
}

function hasLines({ api, signal }: Client, source: Source): Promise<boolean> {
  return withDeadline(signal, scaledTimeout(PROBE_TIMEOUT_MS), async (deadline) => {
    const options = { follow: false, lines: 1, signal: deadline, onNotice: () => {} }
    let count = 0
    // Reading advances the cursor, so it gets a copy.
    for await (const batch of readSource(api, { ...source }, options)) count += batch.length
    return count > 0
  })
}
