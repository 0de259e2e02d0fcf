/** LoadedImage: the build that an image name stands for on every machine. Machines cannot write it. */
import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { type ApiObject, defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { isTaggedReference } from './reference.ts'

/** The subresource from which a machine copies the image. */
export const IMAGE_ARCHIVE = 'archive'
export const DEFAULT_COPIES = 3
/** The label in an image's configuration that names the only namespace whose pods may run it. The server sets it. */
export const IMAGE_OWNER_LABEL = 'dev.flotilla.image-owner'

const Spec = z.strictObject({
  reference: z.string().describe('Name and tag of the image, as Docker prints them.'),
  namespace: z.string().optional().describe('Namespace that owns the image. Unset for a fleet-wide image.'),
  id: z
    .string()
    .regex(/^sha256:[0-9a-f]{64}$/)
    .describe("Image ID: the digest of the image's configuration, which covers its layers."),
  architecture: z.string().max(32).optional().describe('CPU architecture of the image, such as amd64.'),
  sizeBytes: z.int().min(0).describe('Size of the layers in the archive, or unpacked if a namespace owns the image.'),
  loadedAt: z.iso.datetime().describe('Time of the last load.'),
  copies: z
    .int()
    .min(0)
    .default(DEFAULT_COPIES)
    .describe('If fewer Ready machines store the image, the other machines copy it.'),
})

const Backup = z.strictObject({
  snapshotID: z
    .string()
    .regex(/^[0-9a-f]{8,64}$/)
    .describe('ID of the restic snapshot.'),
  time: z.string().describe('Time of the upload.'),
})

const Status = z.strictObject({
  usage: z
    .enum(['New', 'InUse', 'Rollback', 'Unused', 'Obsolete'])
    .describe('A New image has not been used yet. Only an Obsolete one is deleted automatically.'),
  since: z.string().describe('Time at which the usage last changed.'),
  usedBy: z.array(z.string()).describe('Some of the objects that need the image, or whose rollback does.'),
  backup: Backup.optional().describe('Present if the backup repository has the image.'),
  observedGeneration: z.int().describe('Generation of the spec that this status refers to.'),
})

export const LoadedImage = defineKind({
  ...FLOTILLA,
  kind: 'LoadedImage',
  plural: 'loadedimages',
  scope: 'Cluster',
  status: true,
  description: 'A container image that machines copy from each other. "flotilla image load" writes it.',
  selectableFields: ['spec.reference'],
  fields: () => ({ spec: Spec, status: Status.optional() }),
  columns: [
    { name: 'Image', type: 'string', jsonPath: '.spec.reference', description: 'Name of the image.' },
    { name: 'Architecture', type: 'string', jsonPath: '.spec.architecture', description: 'CPU architecture.' },
    { name: 'Usage', type: 'string', jsonPath: '.status.usage', description: 'Whether a workload needs the image.' },
    { name: 'Age', type: 'date', jsonPath: '.spec.loadedAt', description: 'Time since the last load.' },
    { name: 'ID', type: 'string', jsonPath: '.spec.id', description: 'Image ID.', priority: 1 },
  ],
  check: checkLoadedImage,
})
export type LoadedImage = ObjectOf<typeof LoadedImage>
export type LoadedImageSpec = Readonly<z.infer<typeof Spec>>
export type LoadedImageStatus = Readonly<z.infer<typeof Status>>

function checkLoadedImage(object: ApiObject): Violation[] {
  if (isTaggedReference((object.spec as LoadedImageSpec).reference)) return []
  return [{ path: ['spec', 'reference'], message: 'must be a name and a tag as Docker prints them, such as web:1' }]
}

/** Undefined while the status still describes an earlier load. */
export function currentImageStatus({ metadata, status }: Readonly<LoadedImage>): LoadedImageStatus | undefined {
  return status?.observedGeneration === metadata.generation ? status : undefined
}

/** The usages of the images that are backed up and restored, most urgent first. */
export const NEEDED_USAGES: readonly LoadedImageStatus['usage'][] = ['InUse', 'Rollback']

export function isObsolete(image: Readonly<LoadedImage>): boolean {
  return currentImageStatus(image)?.usage === 'Obsolete'
}
