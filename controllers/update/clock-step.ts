/**
 * The times in a policy's status come from this host's clock. They are shifted when the clock is stepped or the host
 * was suspended. Otherwise every reboot lock would expire at once, or never.
 */
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'

type Status = NonNullable<UpdatePolicy['status']>

/** Returns undefined if the status contains no times. */
export function shiftTimes({ status }: Readonly<UpdatePolicy>, byMs: number): Status | undefined {
  const { grants = [], wellSince } = status ?? {}
  if (grants.length === 0 && wellSince === undefined) return undefined
  const move = (time: string): string => new Date(Date.parse(time) + byMs).toISOString()
  return {
    ...status,
    grants: grants.map((grant) => ({
      ...grant,
      grantedAt: move(grant.grantedAt),
      ...(grant.deadline !== undefined && { deadline: move(grant.deadline) }),
    })),
    ...(wellSince !== undefined && { wellSince: move(wellSince) }),
  }
}
