/** `flotilla machine auto-updates`. */
import type { Session } from '../cli/client/session.ts'
import { configureMachines, createRunner } from '../install/machine-scripts.ts'
import { loadScript } from '../install/remote/scripts.ts'
import { inspectHost } from './hosts.ts'

/** Covers the wait for another package manager, and the download of Python. */
const INSTALL_TIMEOUT_MS = 900_000

/** Without `names`, covers all machines. Rejects at the end if one of them does not install its updates. */
export async function enableAutoUpdates(session: Session, names: readonly string[]): Promise<void> {
  const failed = await configureMachines(session, names, async ({ metadata, status }) => {
    if (status?.update?.engine === 'rauc') return 'skipped, because it is updated with system images'
    const run = createRunner(session, metadata.name, INSTALL_TIMEOUT_MS)
    const host = await inspectHost(run)
    // The machines of `flotilla up` share the packages of the user's own host.
    if (!host.isInstalled) throw new Error('it is run by "flotilla up" or by hand; only installed hosts are supported')
    if (host.apt === undefined) throw new Error("it has no apt: turn on its distribution's automatic updates")

    await run(loadScript('enable-auto-updates'))
    const { apt } = await inspectHost(run)
    if (apt?.installsUpdates && !apt.rebootsItself) return 'automatic updates are on'
    throw new Error('another file in /etc/apt overrides apt.conf.d/99flotilla-auto-updates: remove its settings')
  })
  if (failed.length > 0) throw new Error(`automatic updates were not turned on for ${failed.join(', ')}`)
}
