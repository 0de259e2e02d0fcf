/**
 * Lets Docker's containerd store resolve the digests that a loaded image had at its source, as a Unit's `docker run`
 * requires. An alias is a second image with the source's manifests, which runs on the layers of the loaded one.
 */
import { Readable } from 'node:stream'
import type { ImageInfo as ImageSummary } from 'dockerode'
import type { LoadedImage } from '../../crds/image/loaded-image.ts'
import { splitReference } from '../../crds/image/reference.ts'
import { computeDigest } from '../../lib/domain/images/archive.ts'
import { readSourceDigests, readSourceManifests } from '../../lib/domain/images/source-digests.ts'
import type { Engine } from '../pods/engine.ts'
import { toHex } from './integrity/layer.ts'
import { findImageId, listTags } from './integrity/names.ts'
import { packAlias } from './load-manifests.ts'

const LOAD_TIMEOUT_MS = 60_000

/** Docker must have the image, under its name. */
export async function addAliases(engine: Engine, image: Readonly<LoadedImage>): Promise<void> {
  const { repository } = splitReference(image.spec.reference)
  const manifests = readSourceManifests(image)
  for (const digest of readSourceDigests(image)) {
    const root = manifests.find((manifest) => computeDigest(manifest) === digest)
    if (root === undefined || (await findImageId(engine, `${repository}@${digest}`))) continue
    const archive = packAlias(`${repository}:${toAliasTag(digest)}`, root, manifests)
    await engine.load(Readable.from([archive]), AbortSignal.timeout(LOAD_TIMEOUT_MS))
  }
}

export function listAliasNames(image: ImageSummary): string[] {
  return listTags(image).filter((name) => splitReference(name).tag === toAliasTag(image.Id))
}

/** Whether the image has no other names, so that the agent can remove and recreate it. */
export function isAlias(image: ImageSummary): boolean {
  const aliasCount = listAliasNames(image).length
  return aliasCount > 0 && aliasCount === listTags(image).length
}

function toAliasTag(digest: string): string {
  return `flotilla-${toHex(digest).slice(0, 16)}`
}
