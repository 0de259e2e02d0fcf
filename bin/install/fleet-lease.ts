/** Gives a host that joins the lease of its fleet. */

import { readFleetInfo } from '../../lib/domain/operations/client/fleet-info.ts'
import { savedSetting } from '../../lib/os/installation.ts'
import { configureTimeouts, DEFAULT_LEASE_DURATION_MS } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { openPinnedApi } from '../cli/client/api.ts'
import type { CommandContext } from '../cli/client/session.ts'
import { LEASE_SETTING } from '../daemons/flags.ts'

interface JoiningService {
  /** Credentials for a server of the fleet. */
  readonly kubeconfig: string
  /** The content of the service's settings file. */
  readonly saved: string
}

/**
 * Adds the fleet's lease, unless the service has its own, and scales the timeouts of this command by it. A failure is a
 * warning, because the host has joined.
 */
export async function withFleetLease(
  settings: ReadonlyMap<string, string>,
  { kubeconfig, saved }: JoiningService,
  { print, signal }: Pick<CommandContext, 'print' | 'signal'>,
): Promise<ReadonlyMap<string, string>> {
  if (settings.has(LEASE_SETTING) || savedSetting(saved, LEASE_SETTING) !== undefined) return settings
  try {
    const seconds = await readLeaseSeconds(kubeconfig, signal)
    if (seconds === undefined || seconds * 1_000 === DEFAULT_LEASE_DURATION_MS) return settings
    configureTimeouts(seconds * 1_000)
    return new Map([...settings, [LEASE_SETTING, `${seconds}s`]])
  } catch (error) {
    signal.throwIfAborted()
    const remedy = 'if it is not the default, run this again with --lease-duration'
    await print(`warning: cannot read the fleet's lease: ${errorMessage(error)}; ${remedy}`)
    return settings
  }
}

async function readLeaseSeconds(kubeconfig: string, signal: AbortSignal): Promise<number | undefined> {
  const api = openPinnedApi({ kubeconfig }, {})
  const { leaseDurationSeconds } = await readFleetInfo({ api, signal }).finally(() => api.close())
  return leaseDurationSeconds
}
