/** Detects the machine's update engine. */
import { access } from 'node:fs/promises'
import type { UnitDriver } from '../units/driver.ts'
import type { UpdateEngine } from './engine.ts'
import { packagesEngine } from './packages.ts'
import { openRaucEngine } from './rauc/index.ts'

export interface FoundEngine {
  /** Can only reboot if the machine cannot update itself; undefined if it cannot reboot either. */
  readonly engine: UpdateEngine | undefined
  /** Why the machine cannot update itself. */
  readonly lacks: string | undefined
}

const APT = '/usr/bin/apt-get'

export async function findEngine({ kind }: Pick<UnitDriver, 'kind'>): Promise<FoundEngine> {
  if (kind !== 'system')
    return {
      engine: undefined,
      lacks: 'this machine cannot update itself: its agent does not use the system instance of systemd',
    }
  const rauc = await openRaucEngine()
  if (rauc) return { engine: rauc, lacks: undefined }
  const hasApt = await access(APT).then(
    () => true,
    () => false, // another distribution
  )
  const unsupportedReason = hasApt ? undefined : 'this machine cannot update itself: it has neither RAUC nor apt'
  return { engine: packagesEngine(), lacks: unsupportedReason }
}
