/** The servers that a CA rotation waits for. */

import { isApiError } from '../../../lib/client/api-error.ts'
import { type CaRotation, hasReachedStage } from '../../../lib/domain/access/ca-rotation.ts'
import { readMembers } from '../../../lib/domain/server-api/member-requests.ts'
import { isVoter } from '../../../lib/domain/server-api/membership.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'

export interface RotationServer {
  readonly name: string
  /** It has applied the current stage. */
  readonly upToDate: boolean
  /** Whether its etcd member responds. Null if that is unknown, as with an external etcd. */
  readonly reachable: boolean | null
}

/** The rotation itself restarts each etcd member, so a shorter silence is no reason to suggest its removal. */
const MEMBER_RESTART_MS = 30_000

const warnedSessions = new WeakSet<Session>()

/** The rotation lists no server until one has applied a stage, and none does while an etcd member is down. */
export async function readRotationServers(session: Session, rotation: CaRotation): Promise<RotationServer[]> {
  // The members only add detail, and cannot be read while etcd restarts.
  const members = await readMembers(session.api, session.signal).catch((error: unknown) => {
    if (isApiError(error, 403)) reportForbidden(session)
    return undefined
  })
  const voters = members?.filter(isVoter)
  const names = voters?.map(({ name }) => name) ?? Object.keys(rotation.servers)
  return names.toSorted().map((name) => ({
    name,
    upToDate: hasReachedStage(rotation.servers[name], rotation.stage),
    reachable: voters?.find((member) => member.name === name)?.answers ?? null,
  }))
}

function reportForbidden(session: Session): void {
  if (warnedSessions.has(session)) return
  warnedSessions.add(session)
  session.out.note('warning: you may not list the etcd members, so unreachable servers are not reported')
}

/** An unreachable server holds up the others, so they are not named with it. */
export function formatLagging(servers: readonly RotationServer[]): string {
  const unreachable = findUnreachable(servers)
  const lagging = servers.filter(({ upToDate }) => !upToDate).map(({ name }) => name)
  const names = unreachable.length > 0 ? unreachable : lagging
  return printable(names.join(', ')) || 'the servers'
}

export function findUnreachable(servers: readonly RotationServer[]): string[] {
  return servers.filter(({ reachable }) => reachable === false).map(({ name }) => name)
}

export function describeUnreachable(name: string): string {
  return printable(
    `server ${name} is unreachable, and the rotation needs every server: start it, or if it is permanently gone, run "flotilla etcd remove ${name}"`,
  )
}

/** Returns a function to call periodically, which prints each reason to wait once. */
export function createWaitReporter(session: Session): (rotation: CaRotation) => Promise<void> {
  const printed = new Set<string>()
  let silentSinceMs = new Map<string, number>()
  return async (rotation) => {
    const servers = await readRotationServers(session, rotation)
    const nowMs = performance.now()
    silentSinceMs = new Map(findUnreachable(servers).map((name) => [name, silentSinceMs.get(name) ?? nowMs]))
    const lost = [...silentSinceMs].filter(([, sinceMs]) => nowMs - sinceMs >= MEMBER_RESTART_MS).map(([name]) => name)
    const waiting = `waiting for ${formatLagging(servers)}; the rotation continues after Ctrl-C`
    const notes = printed.size === 0 ? [waiting] : lost.map(describeUnreachable)
    for (const note of notes.filter((each) => !printed.has(each))) {
      printed.add(note)
      session.out.note(note)
    }
  }
}
