/** Refuses to bind a Unit away from the state that it must stay with, and warns of a Unit that may leave its state. */
import { isDeepStrictEqual } from 'node:util'
import { heldBy } from '../../crds/machine/volume-directories.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { isBoundByOwner, parentUid } from '../../crds/unit/unit-set.ts'
import { overlaps, STATE_ROOT, stateDirectories, staysWithState } from '../../lib/domain/backups/state-directories.ts'
import { mayLeaveState } from '../../lib/domain/workloads/unit-failover.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'

const FAILOVER_WARNING =
  'after a failover or a drain, this unit starts without the files in its StateDirectory=. ' +
  'Add "failover: none" to its spec to keep it with them, or "disposableState: true" if it does not need them ' +
  '(in a unit file, Failover=none or DisposableState=true under [X-Fleet])'

export const UNIT_STATE_ADMISSION: AdmissionPlugin = {
  handles: (kind) => kind.key === Unit.key,
  validate: (object, request) => {
    const unit = object as Unit
    const previous = request.previous as Unit | undefined
    const refusal = previous && checkBinding(unit, previous)
    if (refusal) throw rejection(request.kind, object, refusal)
    const isInstance = parentUid(unit) !== undefined
    if (!isInstance && mayLeaveState(unit) && changesDefinition(unit, previous)) request.warn(FAILOVER_WARNING)
    for (const name of previous ? listDroppedDirectories(unit, previous) : [])
      request.warn(
        `the unit no longer uses ${STATE_ROOT}/${name}; its files are kept, but not copied to a new directory`,
      )
  },
}

function listDroppedDirectories(unit: Readonly<Unit>, previous: Readonly<Unit>): string[] {
  if (previous.status?.state?.machineName === undefined || unit.spec.disposableState) return []
  const named = stateDirectories(unit)
  return stateDirectories(previous).filter((name) => !named.some((other) => overlaps(name, other)))
}

function checkBinding(unit: Readonly<Unit>, previous: Readonly<Unit>): string | undefined {
  const target = unit.spec.machineName
  const home = previous.status?.state?.machineName
  if (!target || !home || target === home || target === previous.spec.machineName) return undefined
  if (heldBy(previous) || isBoundByOwner(unit) || !staysWithState(unit)) return undefined
  const command = `flotilla volume move unit/${unit.metadata.name} --to ${target}`
  return `its state is on ${home}, so spec.machineName cannot be ${target}; to move both, run: ${command}`
}

/** False for a write that only labels, binds, starts or stops the unit. */
function changesDefinition({ spec }: Readonly<Unit>, previous: Readonly<Unit> | undefined): boolean {
  const ignored = { machineName: undefined, desiredState: undefined }
  return !isDeepStrictEqual({ ...spec, ...ignored }, { ...previous?.spec, ...ignored })
}
