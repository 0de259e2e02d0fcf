/**
 * Takes traffic off the machine at a reboot that no controller has prepared, such as one by locksmith or `systemctl
 * reboot`. Those clients cannot be made to wait, so the shutdown does: stopping `DEPARTURE_UNIT` connects to the agent's
 * socket, and the agent closes the connection when the machine has left its Services and the DNS caches, and its
 * single replicas have been replaced.
 */
import { once } from 'node:events'
import { chmod, rm } from 'node:fs/promises'
import { createServer, type Socket } from 'node:net'
import type { Logger } from 'pino'
import { DNSName, MAX_TTL_SECONDS } from '../../crds/dns/dns-name.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { publicAddressOf } from '../../crds/machine/public-address.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { aborted, sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { PROXY_SERVICE } from '../ingress/state.ts'
import { AGENT_UNIT, DEPARTURE_UNIT, ensureShutdownUnit, ORDER_UNIT, SYSTEMCTL_MS } from '../shutdown-units.ts'
import { LEAVE_SERVICES_MS } from './reboot.ts'
import { awaitReplacements } from './replacements.ts'

export interface DepartureOptions {
  readonly client: Pick<ApiClient, 'list'>
  /** Undefined until an API server has answered. */
  readonly machine: () => Readonly<Machine> | undefined
  /** Reports the phase Rebooting, on which the controllers withdraw the machine. False if it was already reported. */
  readonly announce: () => boolean
  readonly log: Logger
}

interface ServerOptions extends DepartureOptions {
  /** Reverts `announce`. */
  readonly retract: () => void
}

const SOCKET = '/run/flotilla-departure.sock'
const REBOOT_TARGETS = ['reboot.target', 'kexec.target', 'soft-reboot.target']
/** After this time, the controllers or the DNS provider are assumed to be down. */
const WITHDRAWAL_MS = 20_000
const REQUEST_MS = 5_000
const POLL_MS = 500
const CANCELLATION_POLL_MS = 5_000
const MAX_WAIT_MS = WITHDRAWAL_MS + MAX_TTL_SECONDS * 1_000

const UNIT_PROPERTIES = [
  'Description=Takes traffic off this machine before a reboot (Flotilla)',
  // Ordering it after multi-user.target keeps all enabled services running, such as the API server and SSH.
  `After=multi-user.target ${AGENT_UNIT} ${ORDER_UNIT} ${PROXY_SERVICE}`,
  `ExecStop=-"${process.execPath}" -e net.connect(process.argv[1]).resume() ${SOCKET}`,
  `TimeoutStopSec=${MAX_WAIT_MS / 1_000}`,
]
const UNIT = { name: DEPARTURE_UNIT, properties: UNIT_PROPERTIES }

/** Runs until `signal` aborts. Never rejects, because the machine can reboot without it. */
export async function serveDepartures(options: ServerOptions, signal: AbortSignal): Promise<void> {
  const { log } = options
  const server = createServer((connection) => {
    connection.on('error', () => connection.destroy())
    void holdShutdown(connection, options, signal)
  })
  try {
    await rm(SOCKET, { force: true })
    await once(server.listen(SOCKET), 'listening')
    await chmod(SOCKET, 0o600)
    await ensureShutdownUnit(UNIT, log, signal)
  } catch (err) {
    log.warn({ err }, `cannot listen on ${SOCKET}: a reboot on the host will not wait for traffic to leave`)
  }
  await aborted(signal)
  server.close()
}

/** A power-off does not wait: a hypervisor or a UPS may cut the power before the pods have stopped. Never rejects. */
async function holdShutdown(connection: Socket, options: ServerOptions, signal: AbortSignal): Promise<void> {
  const { retract, log } = options
  try {
    if (!(await isRebootQueued(signal))) return
    await depart(options, signal)
  } catch (err) {
    log.warn({ err }, 'the machine reboots without waiting for its traffic to leave')
  } finally {
    connection.destroy()
  }
  if (!(await awaitCancellation(isRebootQueued, signal))) return
  log.info('the reboot was canceled: the machine takes traffic again')
  retract()
  await ensureShutdownUnit(UNIT, log, signal)
}

async function isRebootQueued(signal: AbortSignal): Promise<boolean> {
  const args = ['list-jobs', '--no-legend', ...REBOOT_TARGETS]
  const jobs = await runOrThrow('systemctl', args, { timeoutMs: SYSTEMCTL_MS, signal })
  return REBOOT_TARGETS.some((target) => jobs.includes(target))
}

/** Resolves with true if the reboot is canceled, as by `systemctl cancel`, and with false when the agent stops. */
export async function awaitCancellation(
  isQueued: (signal: AbortSignal) => Promise<boolean>,
  signal: AbortSignal,
  intervalMs = CANCELLATION_POLL_MS,
): Promise<boolean> {
  while (await sleep(systemClock, intervalMs, signal)) {
    const isStillQueued = await isQueued(signal).catch(() => true)
    if (!isStillQueued) return true
  }
  return false
}

/** Rejects if no API server answers. */
export async function depart({ client, machine, announce, log }: DepartureOptions, signal: AbortSignal): Promise<void> {
  if (!announce()) return
  log.info('the machine is rebooting: waiting for its traffic to leave')
  const announcedMs = systemClock.monotonicMs()
  await sleep(systemClock, LEAVE_SERVICES_MS, signal)
  const own = machine()
  await awaitDnsExpiry(client, (own && publicAddressOf(own)) ?? '', announcedMs + WITHDRAWAL_MS, signal)
  if (own !== undefined) await awaitReplacements(client, own.metadata.name, announcedMs, signal)
}

async function awaitDnsExpiry(
  client: DepartureOptions['client'],
  address: string,
  deadlineMs: number,
  signal: AbortSignal,
): Promise<void> {
  for (;;) {
    const { items } = await withDeadline(signal, REQUEST_MS, (limited) => client.list(DNSName, { signal: limited }))
    const names = items.filter(({ metadata, spec }) => !metadata.deletionTimestamp && !spec.dryRun)
    const isPending = names.some((name) => awaitsWithdrawal(name, address))
    if (!isPending || systemClock.monotonicMs() >= deadlineMs) {
      await sleep(systemClock, remainingCacheMs(names, address, systemClock.now()), signal)
      return
    }
    await sleep(systemClock, POLL_MS, signal)
  }
}

/** The last address of a name is never withdrawn. */
function awaitsWithdrawal({ status }: Readonly<DNSName>, address: string): boolean {
  const published = status?.addresses ?? []
  return published.length > 1 && published.includes(address)
}

/** Limited to the TTL, because the expiry comes from another machine's clock. */
function remainingCacheMs(names: readonly Readonly<DNSName>[], address: string, now: Date): number {
  const remainingMs = names.flatMap(({ spec, status }) => {
    const withdrawal = status?.withdrawn?.find((each) => each.address === address)
    return withdrawal ? Math.min(Date.parse(withdrawal.cachedUntil) - now.getTime(), spec.ttlSeconds * 1_000) : []
  })
  return Math.max(0, ...remainingMs)
}
