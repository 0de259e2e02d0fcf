/** Refuses to delete a LoadedImage that a workload or its rollback needs, because no registry may have the image. */
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import { describeImageNeed } from '../../lib/images/usage.ts'
import { COMMAND_USER_AGENT } from '../../lib/server-api/client-config.ts'
import { type AdmissionPlugin, type AdmissionTarget, rejection } from '../registry/admission.ts'
import { listImageUsers } from '../registry/image-users.ts'
import type { Registry } from '../registry/registry.ts'

export function loadedImageProtection(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === LoadedImage.key && operation === 'DELETE',
    validateDelete: async (object, { kind, author, options }) => {
      // The server's collector has just checked the same users.
      if (author === undefined || isForced(options)) return
      const { reference } = (object as LoadedImage).spec
      const need = describeImageNeed(reference, await listImageUsers(registry))
      if (need === undefined) return
      throw rejection(kind, object, `${need}; to remove it anyway, run "flotilla image remove ${reference} --force"`)
    },
  }
}

/** `--force` sends a grace period of 0, also in kubectl. In release 0.4.0, `image remove --force` sends no options. */
function isForced({ graceSeconds, client, propagation }: AdmissionTarget['options']): boolean {
  return graceSeconds === 0 || (client === COMMAND_USER_AGENT && propagation === undefined)
}
