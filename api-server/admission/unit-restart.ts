/** Refuses `units/NAME/action?do=restart` for a stopped unit, which would run it while its spec says otherwise. */
import { Unit } from '../../crds/unit/unit.ts'
import { isParent, parentName } from '../../crds/unit/unit-set.ts'
import { findRestartRefusal } from '../../lib/domain/workloads/unit-restart.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import { conflict } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'

export function unitRestartAdmission(registry: Registry): AdmissionPlugin {
  const findUnit = (name = ''): Unit | undefined =>
    createRelatedLookup(registry, undefined).find(Unit, name) as Unit | undefined
  return {
    seesAllRequests: true,
    handles: (kind, { operation }) => operation === 'CONNECT' && kind.key === Unit.key,
    validate: async (options, { name }) => {
      if (options.action !== 'restart') return
      await registry.cacheSync.ensure()
      const unit = findUnit(name)
      // The action on a set has its own checks, and an instance follows the start of its set with a delay.
      if (unit === undefined || isParent(unit) || findUnit(parentName(unit))?.spec.desiredState === 'launched') return
      const refusal = findRestartRefusal(unit)
      if (refusal !== undefined) throw conflict(Unit, unit.metadata.name, refusal)
    },
  }
}
