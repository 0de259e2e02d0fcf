/** Where an image on a Docker came from. Pure. */

/** Part of the output of `docker image inspect`. */
export interface ImageRecord {
  readonly Id: string
  readonly RepoDigests?: readonly string[] | null | undefined
  /** Reported by recent versions of the containerd image store. `Pull` also lists pushes. */
  readonly Identity?: Partial<Record<'Pull' | 'Build', readonly unknown[] | null | undefined>> | null | undefined
}

export function classifyOrigin({ Id, RepoDigests, Identity }: ImageRecord): 'registry' | 'local' | 'unknown' {
  if (Identity?.Pull?.length) return 'registry'
  if (Identity?.Build?.length || !RepoDigests?.length) return 'local'
  // The containerd image store reports a digest for every image, and uses it as the ID.
  return RepoDigests.some((digest) => digest.endsWith(`@${Id}`)) ? 'unknown' : 'registry'
}
