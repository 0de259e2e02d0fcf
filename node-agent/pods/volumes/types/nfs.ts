import { uidOf } from '../../../bound-objects.ts'
import { mountNfs } from '../nfs.ts'
import type { VolumeType } from './volume-type.ts'

export const nfsVolume: VolumeType = {
  matches: ({ nfs }) => Boolean(nfs),
  isReadOnly: ({ nfs }) => nfs?.readOnly === true,
  setUp: async ({ pod, volume: { name, nfs = { server: '', path: '' } }, sandboxPid }) => ({
    path: await mountNfs(nfs, { uid: uidOf(pod), volumeName: name, sandboxPid }),
  }),
}
