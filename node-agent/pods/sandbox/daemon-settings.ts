/** The settings in Docker's daemon.json that affect pods, and that Docker's API does not report. */
import { readTextIfExists } from '../../../lib/os/files.ts'
import { DAEMON_FILE, parseSettings } from '../../network/docker/settings.ts'

/** Whether the administrator has chosen the cgroup of all containers, which may have limits of its own. */
export async function hasOwnCgroupParent(): Promise<boolean> {
  try {
    const settings = parseSettings((await readTextIfExists(DAEMON_FILE)) ?? '')
    return Boolean(settings['cgroup-parent'])
  } catch {
    // Docker does not start with an invalid file, so the running daemon has not read this one.
    return false
  }
}
