/** The settings in Docker's daemon.json that affect pods, and that Docker's API does not report. */
import { readTextIfExists } from '../../../lib/os/files.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { DAEMON_FILE, parseSettings } from '../../network/docker/settings.ts'

/**
 * Whether the administrator has chosen the cgroup of all containers, which may have limits of its own. Rejects if the
 * file cannot be read, because a sandbox keeps its cgroup, and would escape those limits after a wrong guess.
 */
export async function hasOwnCgroupParent(path = DAEMON_FILE): Promise<boolean> {
  const text = await readTextIfExists(path).catch((cause: unknown) => {
    throw new Error(`cannot check ${path} for a cgroup-parent: ${errorMessage(cause)}`, { cause })
  })
  try {
    return Boolean(parseSettings(text ?? '')['cgroup-parent'])
  } catch {
    // Docker does not start with an invalid file, so the running daemon has not read this one.
    return false
  }
}
