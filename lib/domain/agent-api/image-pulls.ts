/**
 * The session in which a machine resolves or pulls an image for a namespace, before any pod needs it. A client opens it
 * at `namespaces/NAME/images`, with the parameters `machine` and `pull`. With `dryRun=All`, the image is only resolved.
 * The agent writes the downloaded bytes so far to stderr, and a `PullResult` to stdout.
 */
import * as z from 'zod'
import type { RegistryLogin } from '../images/registry-logins.ts'

export const IMAGE_PULL_PATH = '/images/pull'
/** The parameter that holds a `PullRequest`, as JSON. */
export const PULL_PARAMETER = 'pull'
/** Set by the server: the namespace's logins for the image's registry, as JSON in base64. */
export const LOGINS_HEADER = 'flotilla-registry-logins'

/** The name becomes part of a path in Docker's API. */
const ImageName = z
  .string()
  .regex(/^[A-Za-z0-9[][\w.:/@[\]-]{0,511}$/)
  .refine((name) => !name.includes('..'))

export const Digest = z.string().regex(/^sha256:[0-9a-f]{64}$/)

export const PullRequest = z.object({
  image: ImageName,
  policy: z.enum(['Always', 'IfNotPresent', 'Never']),
  /** For a dry run: Docker's ID of the image that a container of this name runs. The tag may have moved since. */
  runningId: Digest.optional(),
  /** For a pull: identifies the pods that will run the image, and that should therefore prefer this machine. */
  configHash: z.string().max(64).optional(),
})
export type PullRequest = z.infer<typeof PullRequest>

export interface AuthorizedPull extends PullRequest {
  readonly namespace: string
  readonly logins: readonly RegistryLogin[]
}

export interface PullResult {
  /** Of the index, if the image has several platforms. Only from a dry run, and only for an image of a registry. */
  readonly digest?: string | undefined
  /** Why the machine cannot get or run the image. A fault of the machine itself fails the session instead. */
  readonly refusal?: string | undefined
}
