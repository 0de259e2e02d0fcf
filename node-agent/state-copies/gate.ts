/** Decides when the state directories of this machine's Units are checked, and tracks which Units use them. */
import { stateDirectories } from '../../crds/backup/state-directories.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { uidOf } from '../bound-objects.ts'
import { effectiveDesiredState, unitNameOf } from '../units/bound-units.ts'
import { admit } from './admit.ts'
import type { Inventory } from './inventory.ts'
import type { DirectoryInUse } from './locate.ts'

export interface GateInput {
  /** The Units that are bound to this machine. */
  readonly units: readonly Readonly<Unit>[]
  readonly online: boolean
  /** The names of the Units that are still installed, even if they are no longer wanted. */
  readonly installed: ReadonlySet<string>
  /** Whether systemd has skipped the last start of this systemd unit, perhaps because its state is gone. */
  readonly isSkipped: (unitName: string) => boolean
}

export interface StateVerdict {
  /** Why the Unit must wait. */
  readonly obstacle: string | undefined
  /** The recorded directories of a Unit that may start. */
  readonly directories: readonly DirectoryInUse[]
}

export interface StateGate {
  /** Resolves with the verdict on each stateful Unit, by UID. */
  check(input: GateInput): Promise<ReadonlyMap<string, StateVerdict>>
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

interface Verdict extends StateVerdict {
  readonly checkedMs: number
}

/** A start follows a change of its Unit, which is always checked. Without one, a verdict is reused for this long. */
const VERDICT_MS = 5_000

export function createGate(inventory: Inventory, { onChange, onSynced, signal }: GateOptions): StateGate {
  const { users } = inventory
  const verdicts = new WeakMap<Readonly<Unit>, Verdict>()

  async function checkUnit(unit: Readonly<Unit>, online: boolean, isInstalled = true): Promise<Verdict> {
    const previous = verdicts.get(unit)
    const copyName = users.get(unit.metadata.name)?.copyName
    const obstacle = await inventory
      .exclusively(() => admit({ unit, online, isInstalled, signal }, inventory))
      .catch(describeFailure)
    const directories = users.get(unit.metadata.name)?.directories ?? []
    const verdict = { obstacle, directories, checkedMs: performance.now() }
    verdicts.set(unit, verdict)
    const isUnchanged =
      previous && previous.obstacle === obstacle && users.get(unit.metadata.name)?.copyName === copyName
    if (!isUnchanged) onChange(unit.metadata.name)
    return verdict
  }

  async function check(input: GateInput): Promise<Map<string, StateVerdict>> {
    const { units, online, installed, isSkipped } = input
    const wanted = units.filter((unit) => verdicts.has(unit) || usesState(unit))
    const byUid = new Map<string, StateVerdict>()
    for (const unit of wanted) {
      const verdict = verdicts.get(unit)
      const isRecent = verdict !== undefined && performance.now() - verdict.checkedMs < VERDICT_MS
      const isReusable = isRecent && (verdict.obstacle !== undefined || !isSkipped(unitNameOf(unit)))
      byUid.set(uidOf(unit), isReusable ? verdict : await checkUnit(unit, online, installed.has(unit.metadata.name)))
    }
    await releaseRemoved(new Set(wanted.map(({ metadata }) => metadata.name)), input)
    if (online) onSynced()
    return byUid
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
    return user && (await checkUnit(user.unit, true)).obstacle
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
