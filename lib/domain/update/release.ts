/** Identifies and compares the releases of an UpdatePolicy. Pure. */
import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'

type Policy = Pick<Readonly<UpdatePolicy>, 'spec' | 'status'>
export type Release = NonNullable<UpdatePolicy['spec']['release']>
export type ChannelStatus = NonNullable<NonNullable<UpdatePolicy['status']>['channel']>

/** The condition that reports the last poll of `spec.channel`. */
export const CHANNEL_READY = 'ChannelReady'

/** The last accepted index, unless it came from another channel than the one that the policy follows now. */
export function channelStatusOf({ spec: { channel }, status }: Policy): ChannelStatus | undefined {
  const seen = status?.channel
  return seen?.url === channel?.url && seen?.name === channel?.name ? seen : undefined
}

/** The release to roll out. `spec.release` takes precedence, which pins a policy that follows a channel. */
export function releaseOf(policy: Policy): Release | undefined {
  return policy.spec.release ?? channelStatusOf(policy)?.release
}

/** Changes with every setting that can make a machine refuse a bundle. */
export function sourceOf({ url = '', sha256, compatible, allowDowngrade }: Omit<Release, 'version'>): string {
  return [url, sha256, compatible, allowDowngrade && 'allowDowngrade'].filter(Boolean).join(' ')
}

/** Compares numerically from the left. `2.0-rc1` precedes `2.0`. */
export function isOlder(version: string, than: string): boolean {
  const [one, other] = [version, than].map((each) => each.split('+')[0] ?? '') as [string, string]
  if (one.startsWith(`${other}-`)) return true
  if (other.startsWith(`${one}-`)) return false
  return one.localeCompare(other, 'en', { numeric: true }) < 0
}

/** Compares digests, or versions if either release has no digest. */
export function isSameRelease(one: ReleaseIdentity, other: ReleaseIdentity): boolean {
  if (one.sha256 !== undefined && other.sha256 !== undefined) return one.sha256 === other.sha256
  return one.version === other.version
}

type ReleaseIdentity = { readonly version?: string | undefined; readonly sha256?: string | undefined }
