/** Flushes what tools such as systemctl and useradd, or a user's script, have written to the host. */
import { stat } from 'node:fs/promises'
import { syncFileSystem } from './durable-file.ts'

/** Each may be a partition of its own. A plain `sync` would also wait for every data disk and network share. */
const SYSTEM_DIRECTORIES = ['/', '/etc', '/usr', '/var', '/var/lib', '/opt', '/home']

/** Flushes each file system of the operating system once. */
export async function syncSystemDirectories(): Promise<void> {
  const flushedDevices = new Set<number>()
  for (const directory of SYSTEM_DIRECTORIES) {
    const stats = await stat(directory).catch(() => undefined)
    // systemd's ProtectHome= covers a directory with one that has no permissions.
    const isHidden = stats === undefined || (stats.mode & 0o777) === 0
    if (isHidden || flushedDevices.has(stats.dev)) continue
    flushedDevices.add(stats.dev)
    await syncFileSystem(directory)
  }
}
