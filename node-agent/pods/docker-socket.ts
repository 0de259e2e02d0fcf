/** Checks Docker's socket: whether Docker accepts connections, or an uninstalled one has left the file behind. */
import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { httpRequest } from '../../lib/http/request.ts'
import { toolEnv } from '../../lib/os/command.ts'

const SNAP_DIRECTORY = '/snap/docker/current/bin'

/** The identity of each leftover file, by path. A new installation replaces the file. */
const leftovers = new Map<string, string | undefined>()

/** False also if a working Docker runs outside the agent's container, so it is not sufficient evidence by itself. */
export function isDockerInstalled(): boolean {
  const directories = [...(toolEnv.PATH?.split(':') ?? []), SNAP_DIRECTORY]
  return directories.some((directory) => existsSync(join(directory, 'dockerd')))
}

export function setLeftoverSocket(path: string, isLeftover: boolean): void {
  leftovers.set(path, isLeftover ? readIdentity(path) : undefined)
}

export function isLeftoverSocket(path: string): boolean {
  const recorded = leftovers.get(path)
  return recorded !== undefined && recorded === readIdentity(path)
}

function readIdentity(path: string): string | undefined {
  const stats = statSync(path, { throwIfNoEntry: false })
  return stats && `${stats.ino}/${stats.ctimeMs}`
}

export async function pingDocker(socketPath: string, timeoutMs: number): Promise<void> {
  await httpRequest('http://localhost/_ping', { timeoutMs, connection: { socketPath, agent: false } }, () => undefined)
}
