/** Starts, reloads and stops HAProxy: as a systemd service that outlives the agent or, without systemd, as a daemon. */

import { existsSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { waitFor } from '../../lib/async/wait-for.ts'
import { run, runOrThrow, toolEnv } from '../../lib/os/command.ts'
import { FLOATING_LABEL } from '../../lib/os/external-address.ts'
import { installAdvice } from '../../lib/os/install-advice.ts'
import { sendSignal } from '../../lib/os/signals.ts'
import { isDockerBridge, isPodNetworkLink } from '../network/names.ts'
import type { ServiceNetwork } from '../network/service-overlap.ts'
import { isRoutable } from '../services/endpoints.ts'
import { runningVersion, sendCommand } from './admin-socket.ts'
import { CONFIG_FILE, type Listeners } from './render.ts'
import { MASTER_SOCKET, PROXY_SERVICE, ProxyUnavailable } from './state.ts'

const ARGUMENTS = ['-f', CONFIG_FILE, '-S', `${MASTER_SOCKET},mode,600`]
/** Loading thousands of certificates takes seconds. */
export const LOAD_TIMEOUT_MS = 30_000

/**
 * At a shutdown, a soft stop lets requests finish, and closes each idle connection after its next response. Any other
 * stop is immediate, because the ports would stay closed meanwhile.
 *
 * It has no `$`, which systemd 252 escapes when it reloads a transient unit.
 */
const FINISH_REQUESTS = [
  'systemctl is-system-running | grep -qx stopping',
  `systemctl kill --kill-who=main --signal=USR1 ${PROXY_SERVICE}`,
  'printenv MAINPID | xargs timeout 10 tail --sleep-interval=0.1 -f /dev/null --pid',
].join(' && ')

const SERVICE_PROPERTIES = [
  'Description=Flotilla ingress proxy (HAProxy)',
  'Type=notify',
  'Restart=always',
  'RestartSec=1',
  'StartLimitIntervalSec=0',
  'KillMode=mixed',
  'After=network.target',
  `ExecStop=-/bin/sh -c '${FINISH_REQUESTS}'`,
  'SuccessExitStatus=143',
  'NoNewPrivileges=yes',
  'OOMScoreAdjust=-500',
]

export function findHaproxy(): string {
  const found = toolEnv.PATH?.split(':')
    .map((directory) => `${directory}/haproxy`)
    .find((path) => existsSync(path))
  if (found) return found
  throw new ProxyUnavailable('HAProxyMissing', `HAProxy is not installed; ${installAdvice('haproxy')} on the machine`)
}

export async function requireSupportedVersion(haproxy: string, signal: AbortSignal): Promise<void> {
  const { stdout } = await run(haproxy, ['-v'], { signal })
  const version = / version (1\.\d|2\.[0-5])\b/.exec(stdout)?.[1]
  if (version === undefined) return
  const remedy = 'install a newer one, or keep the Ingress off the machine with "flotilla ingress exclude"'
  throw new ProxyUnavailable(
    'HAProxyTooOld',
    `HAProxy ${version} is installed, but 2.6 or later is required; ${remedy}`,
  )
}

/**
 * Port 443 cannot be bound to the wildcard address, because the agent listens on it at the API's Service address.
 * A floating address is forwarded by its Unit instead: HAProxy could not restart with an address that has moved away.
 */
export function findListeners(services: ServiceNetwork): Listeners {
  const addresses = Object.entries(networkInterfaces())
    .filter(([link]) => !isPodNetworkLink(link) && !isDockerBridge(link) && link !== FLOATING_LABEL)
    .flatMap(([, entries = []]) =>
      entries.map(({ address }) => address).filter((address) => isRoutable(address, services)),
    )
  return { tlsAddresses: ['127.0.0.1', ...new Set(addresses.sort())], hasIpv6: existsSync('/proc/net/if_inet6') }
}

export async function startProxy(hasSystemd: boolean): Promise<void> {
  const options = { timeoutMs: LOAD_TIMEOUT_MS }
  const haproxy = findHaproxy()
  if (!hasSystemd) return void (await runOrThrow(haproxy, ['-W', '-D', ...ARGUMENTS], options))
  const unit = [`--unit=${PROXY_SERVICE}`, '--collect', ...SERVICE_PROPERTIES.map((each) => `--property=${each}`)]
  // A stopped transient unit stays loaded while another unit is ordered after it, and cannot be created again.
  const { stdout: loadState } = await run(
    'systemctl',
    ['show', '--value', '--property=LoadState', PROXY_SERVICE],
    options,
  )
  const { code } =
    loadState.trim() === 'loaded'
      ? await run('systemctl', ['start', PROXY_SERVICE], options)
      : await run('systemd-run', [...unit, haproxy, '-Ws', ...ARGUMENTS], options)
  if (code !== 0) throw new Error(`HAProxy did not start; run "journalctl -u ${PROXY_SERVICE}" on the machine`)
}

/**
 * Undefined if the master does not answer, which does not mean that HAProxy has stopped: after each start and reload,
 * the master executes itself again, and refuses or drops connections while the new worker is already serving.
 */
async function masterPid(): Promise<number | undefined> {
  const processes = await sendCommand(MASTER_SOCKET, 'show proc').catch(() => '')
  const pid = /^(\d{1,10}) {1,20}master /m.exec(processes)?.[1]
  return pid === undefined ? undefined : Number(pid)
}

/** The new worker takes over the listening sockets, and the old one finishes its connections. */
export async function reloadProxy(signal: AbortSignal): Promise<void> {
  await waitFor(masterPid, { timeoutMs: LOAD_TIMEOUT_MS, what: "connecting to HAProxy's master process", signal })
  await sendCommand(MASTER_SOCKET, 'reload').catch((error: NodeJS.ErrnoException) => {
    // The master drops the connection when it executes itself again.
    if (error.code !== 'ECONNRESET') throw error
  })
}

export async function stopProxy(hasSystemd: boolean): Promise<void> {
  if (hasSystemd) return void (await run('systemctl', ['stop', PROXY_SERVICE], { timeoutMs: LOAD_TIMEOUT_MS }))
  const isStopped = async () => {
    const master = await masterPid()
    if (master !== undefined) return void sendSignal(master, 'SIGTERM')
    return (await runningVersion().catch(() => '')) === undefined || undefined
  }
  await waitFor(isStopped, { timeoutMs: LOAD_TIMEOUT_MS, what: 'stopping HAProxy' })
}
