/** Lists listening sockets with `ss` from iproute2. The cgroup of each socket identifies its unit. */

import { runOrThrow } from '../../../lib/os/command.ts'
import type { ListeningSocket } from '../driver.ts'

const DEADLINE_MS = 5_000

/** Undefined if `ss` is missing or has no cgroup support (before 5.8). */
export async function listeningSockets(
  ownGroup: string,
  signal: AbortSignal,
): Promise<readonly ListeningSocket[] | undefined> {
  try {
    const stdout = await runOrThrow('ss', ['-Hltun', '--cgroup'], { env: process.env, timeoutMs: DEADLINE_MS, signal })
    return parseSockets(stdout, ownGroup)
  } catch {
    return undefined
  }
}

// bounded input: short lines that ss writes
const LINE = /^(tcp|udp)\s+\S+\s+\d+\s+\d+\s+(\S+):(\d+)\s.*?(?:\bcgroup:(\S+)|$)/gm
/** The cgroup name of a Docker container, at any depth. */
const CONTAINER = /(?:^|[/-])([0-9a-f]{64})(?:\.scope)?(?:\/|$)/

export function parseSockets(text: string, ownGroup: string): ListeningSocket[] {
  return [...text.matchAll(LINE)].map(([, protocol, host = '', port, group = '']) => {
    const unit = unitOf(group, ownGroup)
    const [, container] = CONTAINER.exec(group) ?? []
    return {
      port: Number(port),
      protocol: protocol === 'tcp' ? 'TCP' : 'UDP',
      // `*` is a dual-stack socket.
      address: host === '*' ? '::' : host.replace(/^\[|%[^\]]*|\]$/g, ''),
      ...(unit !== undefined && { unit }),
      ...(container !== undefined && { container }),
    }
  })
}

/** The unit is the first path component below this manager's slices; deeper cgroups belong to that unit. */
function unitOf(group: string, ownGroup: string): string | undefined {
  const above = ownGroup.replace(/\/$/, '')
  if (!group.startsWith(`${above}/`)) return undefined
  const name = group
    .slice(above.length + 1)
    .split('/')
    .find((part) => !part.endsWith('.slice'))
  return name?.includes('.') ? name.replace(/^_/, '') : undefined
}
