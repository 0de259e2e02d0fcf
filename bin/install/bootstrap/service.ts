/** Starts flotilla-bootstrap.service and follows its progress, for cloud-configs and `flotilla join`. */

import { waitFor } from '../../../lib/async/wait-for.ts'
import { formatBootstrapUrl, parseBootstrapUrl } from '../../../lib/domain/join/bootstrap-url.ts'
import { CONFIG_DIR, DATA_DIR } from '../../../lib/os/installation.ts'
import { type InstallContext, installBootstrap, type Settings } from '../install.ts'
import {
  BootstrapFailedError,
  belongsToAnotherFleet,
  clearProgress,
  readProgress,
  readState,
  stateDirectory,
} from './state.ts'

export { BootstrapFailedError }

export interface BootstrapRequest {
  readonly url: string
  /** The machine name. Defaults to the host name. */
  readonly name?: string | undefined
  /** The address at which the other hosts reach this one. */
  readonly address?: string | undefined
  /** Further settings of the service. */
  readonly settings?: Settings
}

const POLL_MS = 250

/** Whether this host joined or created a fleet by other means than this URL. */
export async function isMemberOfAnotherFleet(url: string): Promise<boolean> {
  const state = await readState(stateDirectory(DATA_DIR, parseBootstrapUrl(url)))
  return belongsToAnotherFleet(state, { dataDir: DATA_DIR, configDir: CONFIG_DIR })
}

/** Whether this host has finished its bootstrap with this URL. */
export async function hasJoined(url: string): Promise<boolean> {
  const state = await readState(stateDirectory(DATA_DIR, parseBootstrapUrl(url)))
  return state?.completed.includes('agent') === true
}

/** Returns without waiting for other hosts. Idempotent, and leaves a member of any fleet unchanged. */
export async function startBootstrap(request: BootstrapRequest, session: InstallContext): Promise<void> {
  const url = parseBootstrapUrl(request.url)
  const directory = stateDirectory(DATA_DIR, url)
  if (await hasJoined(request.url)) return
  if (await isMemberOfAnotherFleet(request.url))
    return session.print('the bootstrap URL is not used, because this host already belongs to a fleet')
  if ((await readProgress(directory))?.phase === 'failed') await clearProgress(directory)
  const settings = new Map([...(request.settings ?? []), ['FLOTILLA_BOOTSTRAP_URL', formatBootstrapUrl(url)]])
  if (request.name !== undefined) settings.set('FLOTILLA_NAME', request.name)
  if (request.address !== undefined) settings.set('FLOTILLA_ADDRESS', request.address)
  await installBootstrap(settings, session)
}

/**
 * Prints the service's progress, and resolves with true once this host is a member. After the timeout it resolves with
 * false, and the service continues. Rejects with `BootstrapFailedError` if the service gave up.
 */
export async function waitForBootstrap(url: string, session: InstallContext, timeoutMs: number): Promise<boolean> {
  const directory = stateDirectory(DATA_DIR, parseBootstrapUrl(url))
  if ((await hasJoined(url)) || (await isMemberOfAnotherFleet(url))) return true
  let lastMessage: string | undefined
  const check = async (): Promise<boolean | undefined> => {
    const progress = await readProgress(directory)
    if (progress?.phase === 'failed') throw new BootstrapFailedError(progress.message)
    if (progress !== undefined && progress.message !== lastMessage) await session.print(progress.message)
    lastMessage = progress?.message
    return progress?.phase === 'ready' ? true : undefined
  }
  const { signal } = session
  return await waitFor(check, { what: 'the bootstrap', timeoutMs, onTimeout: () => false, everyMs: POLL_MS, signal })
}
