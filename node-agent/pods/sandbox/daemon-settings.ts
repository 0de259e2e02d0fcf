/** The settings in Docker's daemon.json that affect pods, and that Docker's API does not report. */
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { DAEMON_FILE, parseSettings } from '../../network/docker/settings.ts'

/** Whether the administrator has chosen the cgroup of all containers, which may have limits of its own. */
export function hasOwnCgroupParent(): boolean {
  try {
    return Boolean(parseSettings(readTextOrEmpty(DAEMON_FILE))['cgroup-parent'])
  } catch {
    // Docker does not start with an invalid file, so the running daemon has not read this one.
    return false
  }
}
