/** Decides what `loadedimages/NAME/archive` serves. The caller chooses the machine, but never the image's ID. */

import { LoadedImage } from '../../../crds/image/loaded-image.ts'
import { EXPORT_PARAMETERS } from '../../../lib/domain/agent-api/images.ts'
import { objectOf } from '../../registry/entry.ts'
import { badRequest } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import type { ResourceRequest } from '../request.ts'

export function resolveImageSource(
  registry: Registry,
  { name = '' }: ResourceRequest,
  query: URLSearchParams,
): { readonly machine: string; readonly query: URLSearchParams } {
  const { spec } = objectOf(registry.get({ kind: LoadedImage, namespace: undefined, name })) as Readonly<LoadedImage>
  const machine = query.get('machine')
  if (!machine) throw badRequest('the parameter "machine" must name a machine that has the image')
  const options = [...query].filter(([key]) => EXPORT_PARAMETERS.some((parameter) => parameter === key))
  return { machine, query: new URLSearchParams([['id', spec.id], ...options]) }
}
