/** Prepares this host with the credentials of its machine, before the agent starts and is given workloads. */

import { join } from 'node:path'
import { MACHINES, NAMESPACES } from '../../lib/client/resources.ts'
import { hasSecureDefaults, SETTINGS_NAMESPACE } from '../../lib/domain/access/fleet-settings.ts'
import { patchObject, readObject } from '../../lib/domain/operations/client/objects.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { CONFIG_DIR } from '../../lib/os/installation.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { openApi } from '../cli/client/api.ts'
import { loadKubeconfig } from '../cli/client/kubeconfig.ts'
import type { CommandContext } from '../cli/client/session.ts'
import { machineNameFor } from '../daemons/machine-name.ts'
import type { Labels } from './labels.ts'
import { enableLiveRestore, type RunScript } from './live-restore/enable.ts'

type Context = Pick<CommandContext, 'print' | 'signal'>

const KUBECONFIG = join(CONFIG_DIR, 'kubeconfig')
const SCRIPT_TIMEOUT_MS = 120_000

/** Keeps the machine's other labels. */
export async function labelMachine(labels: Labels, { print, signal }: Context): Promise<void> {
  if (Object.keys(labels).length === 0) return
  const api = openApi({ kubeconfig: KUBECONFIG }, {}, (text) => void print(`warning: ${text}`))
  try {
    const name = machineNameFor(loadKubeconfig(KUBECONFIG))
    const { metadata } = await readObject(api, MACHINES, name, { signal })
    const missing = Object.entries(labels).filter(([key, value]) => metadata.labels?.[key] !== value)
    if (missing.length === 0) return
    const body = { metadata: { labels: Object.fromEntries(missing) } }
    await patchObject(api, MACHINES, name, { body, signal })
    await print(`labels of this machine: ${missing.map(([key, value]) => `${key}=${value}`).join(', ')}`)
  } finally {
    await api.close()
  }
}

/** Turns on live-restore if the fleet has secure defaults. A failure is a warning, because the host has joined. */
export async function applySecureDefaults({ print, signal }: Context): Promise<void> {
  const run: RunScript = (script, input = '') =>
    runOrThrow('sh', ['-c', script], { input, what: 'configuring Docker', timeoutMs: SCRIPT_TIMEOUT_MS, signal })
  const api = openApi({ kubeconfig: KUBECONFIG }, {})
  try {
    if (!hasSecureDefaults(await readObject(api, NAMESPACES, SETTINGS_NAMESPACE, { signal }))) return
    const obstacle = await enableLiveRestore(run, signal)
    await print(obstacle ? `warning: live-restore is off, because ${obstacle}` : "Docker's live-restore is on")
  } catch (error) {
    signal.throwIfAborted()
    await print(`warning: ${errorMessage(error)}; for live-restore, run "flotilla machine live-restore" afterward`)
  } finally {
    await api.close()
  }
}
