/** Protects loaded images from deletion and from the pods of other namespaces, and their limits from tenants. */

import type { KeyObject } from 'node:crypto'
import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { LoadedImage } from '../../crds/image/loaded-image.ts'
import { isComposeBuild, isGeneratedBuild, isNamespaceReference } from '../../crds/image/reference.ts'
import { Pod } from '../../crds/index.ts'
import { RECEIPT, RECOVERED } from '../../crds/keys/images.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { quantityNumber } from '../../crds/kind/quantity.ts'
import { isComposeObject, STAND_IN_NAMESPACE } from '../../crds/kubernetes/compose-labels.ts'
import { hasTemplate } from '../../crds/kubernetes/pod/template.ts'
import { LAST_APPLIED } from '../../crds/kubernetes/well-known-keys.ts'
import { COMMAND_USER_AGENT } from '../../lib/client/client-config.ts'
import { IMAGE_RECOVERY } from '../../lib/domain/images/recovery.ts'
import { describeImageNeed, toImageUser, toNamedImage } from '../../lib/domain/images/usage.ts'
import { LIMIT_SETTINGS } from '../images/limits.ts'
import { hasValidReceipt, issueReceipt } from '../images/receipts.ts'
import { type AdmissionPlugin, type AdmissionTarget, rejection } from '../registry/admission.ts'
import { invalid, invalidValue, StatusError } from '../registry/errors.ts'
import { listImageUsers } from '../registry/image-users.ts'
import { listLoadedImages } from '../registry/loaded-images.ts'
import type { Registry } from '../registry/registry.ts'
import type { PluginContext } from './dynamic/context.ts'
import { NAMESPACE_WRITES } from './namespace-writes.ts'
import { hasRootAccess } from './root-access.ts'

/** Refuses to delete a LoadedImage that a workload or its rollback needs, because no registry may have the image. */
export function loadedImageProtection(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === LoadedImage.key && operation === 'DELETE',
    validateDelete: async (object, { kind, author, options }) => {
      // The server has just checked the same users.
      if (author === undefined || isForced(options)) return
      const image = toNamedImage(object as LoadedImage)
      const need = describeImageNeed(image, await listImageUsers(registry))
      if (need === undefined) return
      throw rejection(
        kind,
        object,
        `${need}; to remove it anyway, run "flotilla image remove ${image.reference} --force"`,
      )
    },
  }
}

/** Signs each load. A recovered record must have the receipt of its original load. */
export function imageReceipts(registry: Registry, signingKeys: () => readonly KeyObject[]): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === LoadedImage.key && operation !== 'DELETE',
    stamp: (object, { previous, subresource }) => {
      const image = object as LoadedImage
      const keys = signingKeys()
      const isValid = hasValidReceipt(image, keys)
      if (subresource === IMAGE_RECOVERY) {
        if (isValid) return
        throw new StatusError(422, 'Invalid', "the image's receipt was not signed with this fleet's CA")
      }
      const [key] = keys
      const { [RECOVERED]: _recovered, ...annotations } = image.metadata.annotations ?? {}
      const isUnchanged = isValid && annotations[RECEIPT] === previous?.metadata.annotations?.[RECEIPT]
      if (key === undefined || isUnchanged) return
      const earliestRevision = Number(registry.feed.revision) + 1
      image.metadata.annotations = { ...annotations, [RECEIPT]: issueReceipt(image, earliestRevision, key) }
    },
  }
}

/** `--force` sends a grace period of 0, also in kubectl. In release 0.4.0, `image remove --force` sends no options. */
function isForced({ graceSeconds, client, propagation }: AdmissionTarget['options']): boolean {
  return graceSeconds === 0 || (client === COMMAND_USER_AGENT && propagation === undefined)
}

function listAddedBuilds(object: ApiObject, previous: ApiObject | undefined): string[] {
  const existing = previous && toImageUser(previous).references
  const builds = [...toImageUser(object).references].filter(isGeneratedBuild)
  return builds.filter((reference) => !existing?.has(reference))
}

/**
 * A project's manifests are checked before its builds are sent, so a dry run may name the builds of the manifest that
 * it applies. No upload follows an edit or an undo, and a real write is never exempt.
 */
function isPlannedBuild(reference: string, object: ApiObject, options: AdmissionTarget['options']): boolean {
  if (!options.dryRun || options.restored !== undefined || !isComposeObject(object)) return false
  const manifest = object.metadata.annotations?.[LAST_APPLIED] ?? ''
  return manifest.includes(JSON.stringify(reference))
}

/**
 * Refuses a pod or workload that names the image of another namespace, with the same message whether or not it exists.
 * Only the agent can tell which image an ID stands for, so it checks the owner again.
 */
export function imageOwnership(registry: Registry): AdmissionPlugin {
  const isFleetWide = (reference: string): boolean =>
    listLoadedImages(registry).some(({ spec }) => spec.reference === reference && spec.namespace === undefined)
  return {
    handles: (kind, { operation, options }) => {
      // Controllers copy templates that are already stored.
      const isNewTemplate = hasTemplate(kind) && options.author?.user !== CONTROLLERS_USER
      return operation !== 'DELETE' && (kind.key === Pod.key || isNewTemplate)
    },
    validate: (object, { kind, namespace = '', previous, options }) => {
      // A new project is checked in a stand-in, because its own namespace does not exist yet.
      if (options.dryRun && namespace === STAND_IN_NAMESPACE && isComposeObject(object)) return
      for (const reference of listAddedBuilds(object, previous)) {
        if (isNamespaceReference(namespace, reference) || isFleetWide(reference)) continue
        const remedy = `load the image with "flotilla image load -n ${namespace}"`
        throw rejection(kind, object, `the image name ${reference} belongs to another namespace; ${remedy}`)
      }
    },
  }
}

/** Refuses to return a workload to a Compose build that was removed, which would stop its pods and start none. */
export function removedBuildProtection(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => hasTemplate(kind) && operation === 'UPDATE',
    validate: async (workload, { kind, namespace, previous, options }) => {
      const builds = listAddedBuilds(workload, previous).filter(
        (reference) => isComposeBuild({ reference, namespace }) && !isPlannedBuild(reference, workload, options),
      )
      if (builds.length === 0) return
      // The image may have been loaded through another server a moment ago.
      await registry.cacheSync.ensure()
      const loaded = new Set(listLoadedImages(registry).map(({ spec }) => spec.reference))
      const missing = builds.find((reference) => !loaded.has(reference))
      if (missing !== undefined)
        throw rejection(
          kind,
          workload,
          `the build ${missing} is not loaded; apply the project from that version's source`,
        )
    },
  }
}

export function imageLimitProtection({ authorizer }: PluginContext): AdmissionPlugin {
  return {
    ...NAMESPACE_WRITES,
    validate: (namespace, { kind, previous, author }) => {
      const { name, annotations } = namespace.metadata
      for (const { annotation, initial } of Object.values(LIMIT_SETTINGS)) {
        const size = annotations?.[annotation] ?? initial
        const previousSize = previous?.metadata.annotations?.[annotation] ?? initial
        if (size === previousSize) continue
        const bytes = quantityNumber(size)
        if (Number.isNaN(bytes) || bytes < 0) {
          const expected = `must be a size, such as ${initial}`
          throw invalid(kind, name, [invalidValue(`metadata.annotations[${annotation}]`, size, expected)])
        }
        if (bytes <= quantityNumber(previousSize) || hasRootAccess(author, authorizer)) continue
        throw rejection(kind, namespace, `only an administrator who may create Units can raise ${annotation}`)
      }
    },
  }
}
