/** Checks the state directories of the Units on this machine before they start, and records them. */
import { hasDurableState, stateDirectories, staysWithState } from '../../crds/backup/state-directories.ts'
import { sourceFor, UNIT_BACKUP_NAMESPACE } from '../../crds/backup/volume-backup.ts'
import { DataCopy } from '../../crds/machine/data-copy.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import { copiesOf } from '../../lib/data-copies/copies.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { isStaticUid, uidOf } from '../bound-objects.ts'
import { effectiveDesiredState, unitNameOf } from '../units/bound-units.ts'
import { type Inventory, locateCopiesOf, recordInPlace, resolveDirectories } from './inventory.ts'
import { containsFiles } from './locate.ts'
import { findStartObstacle, type StartFacts } from './plan.ts'

export interface GateInput {
  /** The Units that are bound to this machine. */
  readonly units: readonly Readonly<Unit>[]
  readonly online: boolean
  /** The names of the Units that are still installed, even if they are no longer wanted. */
  readonly installed: ReadonlySet<string>
}

export interface StateGate {
  /** Resolves with the reason why a Unit must wait, by UID. The directories of all others have been recorded. */
  check(input: GateInput): Promise<ReadonlyMap<string, string>>
  /** Why the systemd unit must not be restarted by hand now. */
  checkRestart(unitName: string): Promise<string | undefined>
}

interface GateOptions {
  /** Called when the copies of a Unit, or its use of them, may have changed. */
  readonly onChange: (unitName: string) => void
  /** Called after each check that used the server's Units. */
  readonly onSynced: () => void
  readonly signal: AbortSignal
}

interface Verdict {
  readonly obstacle: string | undefined
  readonly checkedMs: number
}

/** A start follows a change of its Unit, which is always checked. Without one, a verdict is reused for this long. */
const VERDICT_MS = 5_000
const SERVER_MS = 5_000

export function createGate(inventory: Inventory, { onChange, onSynced, signal }: GateOptions): StateGate {
  const { users } = inventory
  const verdicts = new WeakMap<Readonly<Unit>, Verdict>()

  async function checkUnit(unit: Readonly<Unit>, online: boolean): Promise<string | undefined> {
    const previous = verdicts.get(unit)
    const copyName = users.get(unit.metadata.name)?.copyName
    const obstacle = await inventory.exclusively(() => admit(unit, online, inventory, signal)).catch(describeFailure)
    verdicts.set(unit, { obstacle, checkedMs: performance.now() })
    const isUnchanged =
      previous && previous.obstacle === obstacle && users.get(unit.metadata.name)?.copyName === copyName
    if (!isUnchanged) onChange(unit.metadata.name)
    return obstacle
  }

  async function check(input: GateInput): Promise<Map<string, string>> {
    const { units, online } = input
    const wanted = units.filter((unit) => verdicts.has(unit) || usesState(unit))
    const obstacles = new Map<string, string>()
    for (const unit of wanted) {
      const verdict = verdicts.get(unit)
      const isRecent = verdict !== undefined && performance.now() - verdict.checkedMs < VERDICT_MS
      const obstacle = isRecent ? verdict.obstacle : await checkUnit(unit, online)
      if (obstacle) obstacles.set(uidOf(unit), obstacle)
    }
    await releaseRemoved(new Set(wanted.map(({ metadata }) => metadata.name)), input)
    if (online) onSynced()
    return obstacles
  }

  async function releaseRemoved(wantedNames: ReadonlySet<string>, { units, installed }: GateInput): Promise<void> {
    for (const [name, { unit, copyName }] of users) {
      if (wantedNames.has(name)) continue
      const hasBecomeStateless = units.some((other) => other.metadata.name === name && isWanted(other))
      if (installed.has(name) && !hasBecomeStateless) continue
      // The unit may have created or replaced its directories since the last check.
      if (copyName) await checkUnit(unit, false)
      verdicts.delete(unit)
      users.delete(name)
      onChange(name)
    }
  }

  async function checkRestart(unitName: string): Promise<string | undefined> {
    const user = [...users.values()].find(({ unit }) => unitNameOf(unit) === unitName)
    return user && checkUnit(user.unit, true)
  }

  return { check, checkRestart }
}

function isWanted(unit: Readonly<Unit>): boolean {
  return effectiveDesiredState(unit) !== 'inactive' && !unit.metadata.deletionTimestamp
}

function usesState(unit: Readonly<Unit>): boolean {
  return stateDirectories(unit).length > 0 && isWanted(unit) && !isTemplate(unitNameOf(unit))
}

function describeFailure(error: unknown): string {
  return `cannot check or record its state directories: ${errorMessage(error)}`
}

async function admit(
  unit: Readonly<Unit>,
  online: boolean,
  inventory: Inventory,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { machineName, users } = inventory
  const { name } = unit.metadata
  users.set(name, { unit })
  if (!hasDurableState(unit)) return undefined
  const location = online ? await findLocation(unit, inventory, signal) : undefined
  const copies = await locateCopiesOf(name, inventory)
  const hasFiles = await containsFiles(await resolveDirectories(unit))
  const obstacle = findStartObstacle({ unit, machineName, location, copies, hasFiles })
  if (obstacle) return obstacle
  const entry = await recordInPlace(unit, inventory)
  users.set(name, { unit, copyName: entry.name })
  return undefined
}

/** A Unit that is created with `spec.machineName` reaches its machine before the controller has written its status. */
async function findLocation(
  unit: Readonly<Unit>,
  { client }: Inventory,
  signal: AbortSignal,
): Promise<StartFacts['location']> {
  if (unit.status?.state || !staysWithState(unit) || isStaticUid(uidOf(unit))) return unit.status?.state
  const { name } = unit.metadata
  const query = { namespace: UNIT_BACKUP_NAMESPACE, fieldSelector: fieldEquals('spec.owner.name', name) }
  // An older server has no records.
  const listing = withDeadline(signal, SERVER_MS, (stop) => client.list(DataCopy, { ...query, signal: stop }))
  const records = copiesOf((await listing.catch(ignoreApiError(404)))?.items ?? [], sourceFor({ name }))
  const latest = records.find(({ status }) => status?.role === 'Current' || status?.reason === 'OwnerDeleted')
  return { machineName: latest?.spec.machineName }
}
