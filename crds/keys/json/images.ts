/** The JSON values of loaded images. */
import * as z from 'zod'
import { SOURCE_MANIFESTS } from '../images.ts'
import { withSchema } from './with-schema.ts'

export const SourceManifestsJson = withSchema(SOURCE_MANIFESTS, () => z.object({ manifests: z.array(z.string()) }))
