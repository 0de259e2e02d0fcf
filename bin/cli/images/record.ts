/** Writes the LoadedImages of an archive. Names and IDs come from the archive, never from a machine. */
import type { LoadedImage, LoadedImageSpec } from '../../../crds/image/loaded-image.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { LOADED_IMAGES } from '../../../lib/client/resources.ts'
import { recordName } from '../../../lib/domain/images/record-name.ts'
import { type SourceDigests, toDigestAnnotations, toDigestLabels } from '../../../lib/domain/images/source-digests.ts'
import { createObject, patchObject } from '../client/objects.ts'
import type { Session } from '../client/session.ts'

interface RecordOptions {
  readonly sources?: readonly SourceDigests[]
  readonly isDryRun?: boolean
}

export async function writeRecord(
  { api, signal }: Session,
  spec: LoadedImageSpec,
  { sources = [], isDryRun }: RecordOptions,
): Promise<void> {
  const name = recordName(spec)
  const labels = toDigestLabels(spec.reference, sources)
  const metadata = { name, labels, annotations: toDigestAnnotations(spec.id, sources) }
  try {
    await createObject(api, LOADED_IMAGES, { metadata, spec }, { isDryRun, signal })
  } catch (error) {
    if (!isApiError(error, 409)) throw error
    await patchObject(api, LOADED_IMAGES, name, { body: { metadata, spec }, isDryRun, signal })
  }
}

export function findRecord(records: readonly LoadedImage[], spec: LoadedImageSpec): LoadedImage | undefined {
  return records.find(({ metadata }) => metadata.name === recordName(spec))
}
