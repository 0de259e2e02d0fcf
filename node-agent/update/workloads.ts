/** Lists the expected workloads from the disk cache, which is available before any server responds. */
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { isTemplate } from '../../crds/unit/unit-name.ts'
import { openObjectCache } from '../object-cache.ts'
import { isRunning, type ObservedPod } from '../pods/observed-pod.ts'
import { unitNameOf } from '../units/bound-units.ts'
import type { UnitDriver } from '../units/driver.ts'
import { isActive } from '../units/observed-unit.ts'

export interface Workload {
  /** `unit web.service`, `pod default/web`. */
  readonly name: string
  readonly isRunning: boolean
}

interface Options {
  readonly dataDir: string
  readonly driver: Pick<UnitDriver, 'observe'>
  /** The pods as of the last Docker query. */
  readonly pods: () => readonly ObservedPod[]
}

export async function findWorkloads({ dataDir, driver, pods }: Options): Promise<readonly Workload[]> {
  // The owner of the cache reports corrupt files.
  const ignore = (): void => {}
  const units = await openObjectCache<Unit>(dataDir, 'Unit').load(ignore)
  const names = [...units.values()].map(unitNameOf).filter((name) => !isTemplate(name))
  const seen = names.length === 0 ? undefined : await driver.observe(names)
  const copies = await openObjectCache<Pod>(dataDir, 'Pod').load(ignore)
  const up = new Set(pods().flatMap(({ uid, sandboxes }) => (isRunning(sandboxes[0]) ? [uid] : [])))
  return [
    ...names.map((name) => {
      const unit = seen?.get(name)
      return { name: `unit ${name}`, isRunning: unit !== undefined && isActive(unit) }
    }),
    ...[...copies].map(([uid, { metadata }]) => {
      return { name: `pod ${metadata.namespace}/${metadata.name}`, isRunning: up.has(uid) }
    }),
  ]
}
