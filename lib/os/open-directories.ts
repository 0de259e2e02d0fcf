/** Detects the processes that use a directory. A process that exits meanwhile, or cannot be inspected, is skipped. */
import { readdir, readlink, stat } from 'node:fs/promises'

/** Whether a process has a file in the directory open, or works in it. `path` must have no symbolic links. */
export async function isDirectoryOpen(path: string): Promise<boolean> {
  const own = await stat(path).catch(() => undefined)
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name))
  for (const pid of pids) {
    // In a container, the same path is usually another directory.
    const seen = await stat(`/proc/${pid}/root${path}`).catch(() => undefined)
    if (own === undefined || seen?.dev !== own.dev || seen.ino !== own.ino) continue
    const descriptors = await readdir(`/proc/${pid}/fd`).catch(() => [])
    const links = ['cwd', ...descriptors.map((descriptor) => `fd/${descriptor}`)]
    const targets = await Promise.all(links.map((link) => readlink(`/proc/${pid}/${link}`).catch(() => '')))
    if (targets.some((target) => `${target}/`.startsWith(`${path}/`))) return true
  }
  return false
}
