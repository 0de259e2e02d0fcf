import type { PodVolume } from '../../plan.ts'
import { emptyDirVolume } from './empty-dir.ts'
import { hostPathVolume } from './host-path.ts'
import { memoryVolume } from './memory.ts'
import { nfsVolume } from './nfs.ts'
import { claimVolume } from './persistent-volume-claim.ts'
import { projectedVolume } from './projected.ts'
import type { VolumeType } from './volume-type.ts'

/** The first type that matches a volume handles it. */
export const VOLUME_TYPES: readonly VolumeType[] = [
  memoryVolume,
  hostPathVolume,
  claimVolume,
  nfsVolume,
  projectedVolume,
  emptyDirVolume,
]

const unsupportedVolume: VolumeType = {
  matches: () => true,
  async setUp({ volume: { name: _name, ...source } }) {
    throw new Error(`${Object.keys(source)[0] ?? 'nameless'} volumes are not supported`)
  },
}

export function findVolumeType(volume: PodVolume): VolumeType {
  return VOLUME_TYPES.find((type) => type.matches(volume)) ?? unsupportedVolume
}
