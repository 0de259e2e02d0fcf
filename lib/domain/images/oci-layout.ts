/** The images of an archive in the OCI image layout, which can have a build for each of several platforms. */
import * as z from 'zod'
import { normalizeReference } from '../../../crds/image/reference.ts'
import { canRun } from './holders.ts'

export interface Build {
  /** Equal for the builds of one image. */
  readonly image: string
  /** Normalized. */
  readonly reference: string | undefined
  readonly architecture: string
  /** The digest of the configuration. */
  readonly id: string
  /** The digest of the image's index, or of its only manifest. */
  readonly rootDigest: string
  /** The digests of the image's indexes, and of this build's manifest. */
  readonly manifests: readonly string[]
  /** Digests. */
  readonly layers: readonly string[]
}

export interface Layout {
  /** The parsed JSON files, by path. */
  readonly documents: ReadonlyMap<string, unknown>
  hasFile(path: string): boolean
}

const Descriptor = z.object({
  digest: z.string().regex(/^sha256:[0-9a-f]{64}$/),
  annotations: z.record(z.string(), z.string()).nullish(),
})
const Index = z.object({ manifests: z.array(Descriptor) })
const Manifest = z.object({ config: Descriptor, layers: z.array(Descriptor) })
/** Excludes attestations, whose platform is unknown/unknown. */
const LinuxConfig = z.object({ os: z.literal('linux'), architecture: z.string() })

export function blobPath(digest: string): string {
  return `blobs/${digest.replace(':', '/')}`
}

/** Returns only complete builds: an index also lists the platforms that were never pulled. */
export function listBuilds({ documents, hasFile }: Layout): Build[] {
  const readIndex = (path: string): z.infer<typeof Descriptor>[] =>
    Index.safeParse(documents.get(path)).data?.manifests ?? []
  return readIndex('index.json').flatMap((root) => {
    const reference = readReference(root)
    const digests = new Set([root.digest])
    for (const digest of digests) for (const child of readIndex(blobPath(digest))) digests.add(child.digest)
    const indexes = [...digests].filter((digest) => readIndex(blobPath(digest)).length > 0)
    return [...digests].flatMap((digest): Build[] => {
      const manifest = Manifest.safeParse(documents.get(blobPath(digest))).data
      if (manifest === undefined) return []
      const id = manifest.config.digest
      const layers = manifest.layers.map((layer) => layer.digest)
      const config = LinuxConfig.safeParse(documents.get(blobPath(id))).data
      if (config === undefined || !layers.map(blobPath).every(hasFile)) return []
      const { architecture } = config
      const image = reference ?? root.digest
      return [{ image, reference, architecture, id, rootDigest: root.digest, manifests: [...indexes, digest], layers }]
    })
  })
}

/** For each image, the build that suits a machine best, if the machine can run any. */
export function selectBuilds<T extends { readonly image: string; readonly architecture: string | undefined }>(
  builds: readonly T[],
  architecture: string | undefined,
): T[] {
  const native = builds.filter((build) => build.architecture === architecture)
  const compatible = builds.filter((build) => canRun(architecture, build.architecture))
  const selected = new Map<string, T>()
  for (const build of [...native, ...compatible]) if (!selected.has(build.image)) selected.set(build.image, build)
  return [...selected.values()]
}

/** Docker writes only the tag into the standard annotation, and Podman the whole name. */
function readReference({ annotations }: z.infer<typeof Descriptor>): string | undefined {
  const name = annotations?.['io.containerd.image.name'] ?? annotations?.['org.opencontainers.image.ref.name'] ?? ''
  return /[:/]/.test(name) && !name.includes('@') ? normalizeReference(name) : undefined
}
