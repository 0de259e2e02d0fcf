/** Brings HAProxy's files and its running state in line with a plan. */

import { existsSync } from 'node:fs'
import { chmod, mkdir, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { waitFor } from '../../lib/async/wait-for.ts'
import { runToExit } from '../../lib/os/command.ts'
import { generatePrivateKey, publicKeyOf, signLeaf, validity } from '../../lib/pki/certificates.ts'
import { systemClock } from '../../lib/time/clock.ts'
import type { ServiceNetwork } from '../network/service-overlap.ts'
import { createServerSync, runningVersion } from './admin-socket.ts'
import type { ProxyPlan } from './plan.ts'
import type { PortGuard } from './ports.ts'
import {
  findHaproxy,
  findListeners,
  LOAD_TIMEOUT_MS,
  reloadProxy,
  requireSupportedVersion,
  startProxy,
  stopProxy,
} from './process.ts'
import { findRejectedParts } from './rejected-parts.ts'
import { CHROOT, CONFIG_FILE, DATA_DIRECTORY, type Rendered, render, SELF_SIGNED_FILE } from './render.ts'
import { RUN_DIRECTORY } from './state.ts'

export interface IngressProxy {
  /** The IDs of the parts that HAProxy refused to load, which later plans must omit. */
  readonly rejected: ReadonlySet<string>
  /** Whether HAProxy was running at the last `apply`. A failed reload leaves the previous routes in service. */
  readonly isRunning: boolean
  /** Whether there is anything to remove: HAProxy was running, or files were written for one that failed to start. */
  readonly isInstalled: boolean
  /** Resolves with a delay if the plan is not fully applied yet. `ports` may prevent a start. */
  apply(plan: ProxyPlan, ports: PortGuard, signal: AbortSignal): Promise<number | undefined>
  remove(): Promise<void>
}

/** Each reload starts a worker, so a burst of route changes is batched. */
const RELOAD_INTERVAL_MS = 1_000
const CANDIDATE_FILE = `${CONFIG_FILE}.candidate`

export function createProxy(hasSystemd: boolean, services: () => ServiceNetwork): IngressProxy {
  const rejected = new Set<string>()
  const syncServers = createServerSync()
  let loadedAtMs = Number.NEGATIVE_INFINITY
  let written: string | undefined
  let isRunning = false
  let hasFiles = false
  const apply: IngressProxy['apply'] = async (plan, ports, signal) => {
    const running = await runningVersion()
    isRunning = running !== undefined
    const nowMs = systemClock.monotonicMs()
    // Endpoints never wait for a reload.
    if (isRunning) await syncServers(plan.backends, nowMs)
    else await ports.requireUnreserved()
    const listeners = findListeners(services())
    const rendered = render(plan, listeners)
    if (running === rendered.version) {
      // systemd restarts a crashed HAProxy from this file, even while the agent is down.
      if (written !== rendered.config) await replaceFile(CONFIG_FILE, rendered.config)
      written = rendered.config
      return undefined
    }
    if (nowMs < loadedAtMs + RELOAD_INTERVAL_MS) return loadedAtMs + RELOAD_INTERVAL_MS - nowMs
    hasFiles = true
    const error = await checkConfig(rendered, signal)
    if (error !== undefined) {
      await requireSupportedVersion(findHaproxy(), signal)
      const culprits = await findRejectedParts(plan, (reduced) => checkConfig(render(reduced, listeners), signal))
      if (culprits.every((id) => rejected.has(id))) throw new Error(`HAProxy rejected its configuration: ${error}`)
      for (const id of culprits) rejected.add(id)
      return 0
    }
    await rename(CANDIDATE_FILE, CONFIG_FILE)
    written = rendered.config
    if (isRunning) {
      await reloadProxy(signal)
    } else {
      // systemd may still be restarting an earlier instance.
      await stopProxy(hasSystemd)
      await ports.requireFree(listeners)
      await startProxy(hasSystemd)
    }
    const isLoaded = async () => (await runningVersion().catch(() => '')) === rendered.version || undefined
    await waitFor(isLoaded, { timeoutMs: LOAD_TIMEOUT_MS, what: "loading HAProxy's configuration", signal })
    isRunning = true
    loadedAtMs = systemClock.monotonicMs()
    await removeUnused(rendered)
    return undefined
  }
  return {
    rejected,
    get isRunning() {
      return isRunning
    },
    get isInstalled() {
      return isRunning || hasFiles
    },
    apply,
    remove: async () => {
      if (existsSync(RUN_DIRECTORY)) await stopProxy(hasSystemd)
      await rm(RUN_DIRECTORY, { recursive: true, force: true })
      isRunning = false
      hasFiles = false
    },
  }
}

/** Writes the candidate configuration and its files. Resolves with HAProxy's first error, if it rejects them. */
async function checkConfig({ config, files }: Rendered, signal: AbortSignal): Promise<string | undefined> {
  const haproxy = findHaproxy()
  for (const directory of [DATA_DIRECTORY, CHROOT]) await mkdir(directory, { recursive: true, mode: 0o700 })
  // The workers connect to their successors' sockets in it.
  await chmod(CHROOT, 0o711)
  if (!existsSync(SELF_SIGNED_FILE)) await replaceFile(SELF_SIGNED_FILE, await selfSigned())
  for (const [path, content] of files) if (!existsSync(path)) await replaceFile(path, content)
  await writeFile(CANDIDATE_FILE, config, { mode: 0o600 })
  const { code, stderr } = await runToExit(haproxy, ['-c', '-f', CANDIDATE_FILE], {
    timeoutMs: LOAD_TIMEOUT_MS,
    signal,
  })
  if (code === 0) return undefined
  const alert = stderr.split('\n').find((line) => line.startsWith('[ALERT]'))
  // The process ID would make every attempt a new message.
  return alert?.replace(/^[^:]*: /, '') ?? `exit status ${code}`
}

/** Atomic, but not synced: the directory is in memory. */
async function replaceFile(path: string, content: string): Promise<void> {
  await writeFile(`${path}.new`, content, { mode: 0o600 })
  await rename(`${path}.new`, path)
}

async function removeUnused({ files }: Rendered): Promise<void> {
  const paths = (await readdir(DATA_DIRECTORY)).map((name) => `${DATA_DIRECTORY}/${name}`)
  for (const path of paths) if (!files.has(path)) await rm(path, { force: true })
}

async function selfSigned(): Promise<string> {
  const key = await generatePrivateKey()
  const subject = { commonName: 'Flotilla ingress default certificate' }
  const usage = { names: ['ingress.invalid'], serverAuth: true, clientAuth: false }
  const template = { subject, publicKey: publicKeyOf(key), ...usage, ...validity(3_650, Date.now()) }
  return (await signLeaf({ subject, key }, template)) + key
}
