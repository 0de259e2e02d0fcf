/** Decides when the state directories of this machine's Units are checked, and tracks which Units use them. */
import { stateDirectories } from '../../crds/backup/state-directories.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { uidOf } from '../bound-objects.ts'
import { effectiveDesiredState, unitNameOf } from '../units/bound-units.ts'
import { admit } from './admit.ts'
import type { Inventory } from './inventory.ts'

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

export function createGate(inventory: Inventory, { onChange, onSynced, signal }: GateOptions): StateGate {
  const { users } = inventory
  const verdicts = new WeakMap<Readonly<Unit>, Verdict>()

  async function checkUnit(unit: Readonly<Unit>, online: boolean, isInstalled = true): Promise<string | undefined> {
    const previous = verdicts.get(unit)
    const copyName = users.get(unit.metadata.name)?.copyName
    const obstacle = await inventory
      .exclusively(() => admit({ unit, online, isInstalled, signal }, inventory))
      .catch(describeFailure)
    verdicts.set(unit, { obstacle, checkedMs: performance.now() })
    const isUnchanged =
      previous && previous.obstacle === obstacle && users.get(unit.metadata.name)?.copyName === copyName
    if (!isUnchanged) onChange(unit.metadata.name)
    return obstacle
  }

  async function check(input: GateInput): Promise<Map<string, string>> {
    const { units, online, installed } = input
    const wanted = units.filter((unit) => verdicts.has(unit) || usesState(unit))
    const obstacles = new Map<string, string>()
    for (const unit of wanted) {
      const verdict = verdicts.get(unit)
      const isRecent = verdict !== undefined && performance.now() - verdict.checkedMs < VERDICT_MS
      const obstacle = isRecent ? verdict.obstacle : await checkUnit(unit, online, installed.has(unit.metadata.name))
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
