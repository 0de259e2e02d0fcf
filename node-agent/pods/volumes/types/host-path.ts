import { realpath } from 'node:fs/promises'
import { ensureHostPath } from '../host-path.ts'
import type { VolumeType } from './volume-type.ts'

export const hostPathVolume: VolumeType = {
  matches: ({ hostPath }) => Boolean(hostPath),
  async setUp({ volume }) {
    const { path = '', type = '' } = volume.hostPath ?? {}
    await ensureHostPath({ path, type })
    return { path: await realpath(path) }
  },
}
