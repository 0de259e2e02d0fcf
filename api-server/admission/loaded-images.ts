/** Protects loaded images from deletion, and from the pods of other namespaces. */
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import { isGeneratedBuild, isNamespaceReference } from '../../crds/image/reference.ts'
import { Pod } from '../../crds/index.ts'
import { describeImageNeed, toImageUser } from '../../lib/images/usage.ts'
import { COMMAND_USER_AGENT } from '../../lib/server-api/client-config.ts'
import { type AdmissionPlugin, type AdmissionTarget, rejection } from '../registry/admission.ts'
import { listImageUsers } from '../registry/image-users.ts'
import { listLoadedImages } from '../registry/loaded-images.ts'
import type { Registry } from '../registry/registry.ts'

/** Refuses to delete a LoadedImage that a workload or its rollback needs, because no registry may have the image. */
export function loadedImageProtection(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === LoadedImage.key && operation === 'DELETE',
    validateDelete: async (object, { kind, author, options }) => {
      // The server has just checked the same users.
      if (author === undefined || isForced(options)) return
      const { spec } = object as LoadedImage
      const need = describeImageNeed(spec, await listImageUsers(registry))
      if (need === undefined) return
      throw rejection(
        kind,
        object,
        `${need}; to remove it anyway, run "flotilla image remove ${spec.reference} --force"`,
      )
    },
  }
}

/** `--force` sends a grace period of 0, also in kubectl. In release 0.4.0, `image remove --force` sends no options. */
function isForced({ graceSeconds, client, propagation }: AdmissionTarget['options']): boolean {
  return graceSeconds === 0 || (client === COMMAND_USER_AGENT && propagation === undefined)
}

/**
 * Refuses a pod that names the image of another namespace, with the same message whether or not it exists. Only the
 * agent can tell which image an ID stands for, so it checks the owner again.
 */
export function imageOwnership(registry: Registry): AdmissionPlugin {
  const isFleetWide = (reference: string): boolean =>
    listLoadedImages(registry).some(({ spec }) => spec.reference === reference && spec.namespace === undefined)
  return {
    handles: (kind, { operation }) => kind.key === Pod.key && operation !== 'DELETE',
    validate: (pod, { kind, namespace = '', previous }) => {
      for (const reference of toImageUser(pod).references) {
        if (!isGeneratedBuild(reference) || isNamespaceReference(namespace, reference)) continue
        const isUnchanged = previous !== undefined && toImageUser(previous).references.has(reference)
        if (isUnchanged || isFleetWide(reference)) continue
        const remedy = `load the image with "flotilla image load -n ${namespace}"`
        throw rejection(kind, pod, `the image name ${reference} belongs to another namespace; ${remedy}`)
      }
    },
  }
}
