/** Decides when the state directories of this machine's Units are checked, and tracks which Units use them. */

import type { Unit } from '../../crds/unit/unit.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import { settlesWithin } from '../../lib/async/settles-within.ts'
import { stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { uidOf } from '../bound-objects.ts'
import { effectiveDesiredState, unitNameOf } from '../units/bound-units.ts'
import { admit } from './admit.ts'
import type { Inventory } from './inventory.ts'
import type { DirectoryInUse } from './locate.ts'
import { watchForRemoval } from './watch.ts'

export interface GateInput {
  /** The Units that are bound to this machine. */
  readonly units: readonly Readonly<Unit>[]
  readonly online: boolean
  /** The names of the Units that are still installed, even if they are no longer wanted. */
  readonly installed: ReadonlySet<string>
  /** Whether systemd has skipped the last start of this systemd unit, perhaps because its state is gone. */
  readonly isSkipped: (unitName: string) => boolean
  /** Called when a directory in use may be gone, or a check ends that the gate had stopped waiting for. */
  readonly wake: () => void
}

export interface StateVerdict {
  /** Why the Unit must wait. */
  readonly obstacle: string | undefined
  /** The recorded directories of a Unit that may start. */
  readonly directories: readonly DirectoryInUse[]
  /** The check is still running, so the Unit must wait. */
  readonly isPending?: boolean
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
/** `flotilla start` gives up on an obstacle within seconds, so one that is gone must not be reported for long. */
const OBSTACLE_MS = 500
/** The other Units wait this long for a check. */
const WAIT_MS = 2_000
const HUNG_MS = 20_000
const HUNG = 'its state directories do not respond; check their disks and mounts with "dmesg" and "findmnt"'

export function createGate(inventory: Inventory, { onChange, onSynced, signal }: GateOptions): StateGate {
  const { users } = inventory
  const verdicts = new WeakMap<Readonly<Unit>, Verdict>()
  const slowChecks = createSlowChecks()
  const stopWatching = new Map<string, () => void>()

  /** Call it only after a check, because a watch on a disk that does not respond would block the process. */
  function expireOnRemoval(unit: Readonly<Unit>, verdict: Verdict, wake: () => void): void {
    const { name } = unit.metadata
    const stopPrevious = stopWatching.get(name)
    const expire = (): void => {
      verdicts.set(unit, { ...(verdicts.get(unit) ?? verdict), checkedMs: Number.NEGATIVE_INFINITY })
      wake()
    }
    const paths = verdict.directories.map(({ path }) => path)
    stopWatching.set(name, watchForRemoval(paths, expire))
    stopPrevious?.()
  }

  async function checkUnit(unit: Readonly<Unit>, online: boolean, isInstalled = true): Promise<Verdict> {
    const previous = verdicts.get(unit)
    const copyName = users.get(unit.metadata.name)?.copyName
    const obstacle = await inventory
      .inspecting(unit.metadata.name, () => admit({ unit, online, isInstalled, signal }, inventory))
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
    const judge = async (unit: Readonly<Unit>): Promise<StateVerdict> => {
      const { name } = unit.metadata
      const verdict = verdicts.get(unit)
      const maxAgeMs = verdict?.obstacle === undefined ? VERDICT_MS : OBSTACLE_MS
      const isRecent = verdict !== undefined && performance.now() - verdict.checkedMs < maxAgeMs
      const isReusable = isRecent && (verdict.obstacle !== undefined || !isSkipped(unitNameOf(unit)))
      if (isReusable && !slowChecks.has(name)) return verdict
      const checkAndWatch = async (): Promise<Verdict> => {
        const current = await checkUnit(unit, online, installed.has(name))
        expireOnRemoval(unit, current, input.wake)
        return current
      }
      return slowChecks.run(unit, checkAndWatch, input.wake)
    }
    for (const unit of wanted) byUid.set(uidOf(unit), await judge(unit))
    await releaseRemoved(new Set(wanted.map(({ metadata }) => metadata.name)), input)
    if (online) onSynced()
    return byUid
  }

  async function releaseRemoved(
    wantedNames: ReadonlySet<string>,
    { units, installed, wake }: GateInput,
  ): Promise<void> {
    for (const [name, { unit, copyName }] of users) {
      if (wantedNames.has(name)) continue
      const hasBecomeStateless = units.some((other) => other.metadata.name === name && isWanted(other))
      if (installed.has(name) && !hasBecomeStateless) continue
      // The unit may have created or replaced its directories since the last check.
      if (copyName || slowChecks.has(name)) await slowChecks.run(unit, () => checkUnit(unit, false), wake)
      if (slowChecks.has(name)) continue
      stopWatching.get(name)?.()
      stopWatching.delete(name)
      verdicts.delete(unit)
      users.delete(name)
      onChange(name)
    }
  }

  async function checkRestart(unitName: string): Promise<string | undefined> {
    const user = [...users.values()].find(({ unit }) => unitNameOf(unit) === unitName)
    if (user === undefined) return undefined
    const checking = checkUnit(user.unit, true)
    return (await settlesWithin(checking, scaledTimeout(HUNG_MS))) ? (await checking).obstacle : HUNG
  }

  return { check, checkRestart }
}

interface SlowChecks {
  /** Whether the Unit has a slow check whose verdict `run` has not returned yet. */
  has(name: string): boolean
  /** Leaves a slow check running in the background. A later call returns its verdict. */
  run(unit: Readonly<Unit>, check: () => Promise<Verdict>, wake: () => void): Promise<StateVerdict>
}

function createSlowChecks(): SlowChecks {
  const byName = new Map<string, { readonly unit: Readonly<Unit>; readonly sinceMs: number; verdict?: Verdict }>()
  const pending: StateVerdict = { obstacle: undefined, directories: [], isPending: true }
  const run: SlowChecks['run'] = async (unit, check, wake) => {
    const { name } = unit.metadata
    const earlier = byName.get(name)
    if (earlier && !earlier.verdict) {
      const isHung = performance.now() - earlier.sinceMs >= scaledTimeout(HUNG_MS)
      return isHung ? { obstacle: HUNG, directories: [] } : pending
    }
    byName.delete(name)
    if (earlier?.verdict && earlier.unit === unit) return earlier.verdict
    const started = { unit, sinceMs: performance.now() }
    const checking = check()
    if (await settlesWithin(checking, scaledTimeout(WAIT_MS))) return checking
    byName.set(name, started)
    void checking.then((verdict) => {
      byName.set(name, { ...started, verdict })
      wake()
    })
    return pending
  }
  return { has: (name) => byName.has(name), run }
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
