/** Selects the two system slots among those that RAUC reports. Pure. */
import type { RaucConfiguration } from './configuration.ts'

/** A slot as RAUC reports it. Slots without a bootname are children of other slots. */
interface SlotStatus {
  readonly class: string
  readonly type: string
  readonly bootname: string
  readonly device: string
  readonly state: 'booted' | 'inactive' | 'active'
  readonly 'boot-status'?: 'good' | 'bad'
  readonly 'bundle.version'?: string
  readonly sha256?: string
  readonly size?: number
}

export interface RaucSlot extends SlotStatus {
  /** Such as rootfs.1. */
  readonly name: string
}

export type SlotList = readonly (readonly [name: string, status: SlotStatus])[]

export interface SystemSlots {
  readonly booted: RaucSlot
  readonly spare: RaucSlot
  /** A bundle may hold further images, such as one for an application partition. */
  readonly hasOtherTargets: boolean
}

/** The spare slot is the one that RAUC installs to: writable, and of the booted slot's class. A rescue slot is neither. */
export function selectSlots(list: SlotList, { readOnlySlots }: Pick<RaucConfiguration, 'readOnlySlots'>): SystemSlots {
  const all = list.map(([name, status]) => ({ ...status, name }))
  const booted = all.find(({ state }) => state === 'booted')
  if (!booted) throw new Error('RAUC does not know which of its slots is booted: see "rauc status"')
  const writable = all.filter((slot) => slot !== booted && !readOnlySlots.has(slot.name))
  const [spare, ...more] = writable.filter((slot) => slot.class === booted.class && slot.bootname !== undefined)
  if (!spare || readOnlySlots.has(booted.name))
    throw new Error(`the booted slot ${booted.name} is not one of an A/B pair; boot a system slot to resume updates`)
  if (more.length > 0)
    throw new Error(`RAUC has more than two writable slots of class ${booted.class}; mark the others readonly=true`)
  return { booted, spare, hasOtherTargets: writable.length > 1 }
}
