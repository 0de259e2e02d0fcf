/** An emptyDir with `medium: Memory`. */
import { isInMemory } from '../../plan.ts'
import { memoryMount, memoryPath, removeMemoryVolumes } from '../in-memory.ts'
import type { VolumeType } from './volume-type.ts'

export const memoryVolume: VolumeType = {
  matches: isInMemory,
  setUp: async ({ engine, pod, volume }) => ({ path: await memoryPath(engine, pod, volume) }),
  dockerMount: memoryMount,
  tearDown: (uid, { engine }) => removeMemoryVolumes(engine, uid),
}
