/** Reads the state of the hosts and servers before an upgrade. Changes nothing. */

import { readFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import type { Lease, Machine } from '../../../crds/index.ts'
import { ServerStatusJson } from '../../../crds/keys/json/server.ts'
import { retry } from '../../../lib/async/retry.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import { LEASES, MACHINES } from '../../../lib/client/resources.ts'
import { callRoute, listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { FLEET_REPORT } from '../../../lib/domain/operations/client/routes.ts'
import { explainUnavailable, mayRunPackage } from '../../../lib/domain/upgrade/eligibility.ts'
import { type HostName, type Hosts, LOCAL_HOST } from '../../../lib/domain/upgrade/hosts.ts'
import { DATA_DIR } from '../../../lib/os/installation.ts'
import { hasCommonCa } from '../../../lib/pki/certificates.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../client/session.ts'
import { type Host, runsServer, type Server } from './plan.ts'
import type { Reporter } from './reporter.ts'

export interface UpgradeSession extends Session {
  readonly hosts: Hosts
  readonly reporter: Reporter
}

const INSPECT_TIMEOUT_MS = 15_000
const RETRY_MS = 1_000

/** Repeats a call through restarts of the agent and the server, and rejects with its last error. */
export function retryFor<T>({ signal }: Session, durationMs: number, call: () => Promise<T>): Promise<T> {
  const deadlineMs = performance.now() + durationMs
  const isRetryable = (error: unknown): boolean => !isAccessDenied(error) && performance.now() < deadlineMs
  return retry(call, { isRetryable, delayMs: RETRY_MS, signal })
}

export function toHostName({ machine }: Host): HostName {
  return machine?.metadata.name ?? LOCAL_HOST
}

/** Rejects if the caller may not run commands on machines. */
export async function inspectHosts(session: UpgradeSession, version: string): Promise<Host[]> {
  const { items: machines } = await listObjects(session.api, MACHINES, { signal: session.signal })
  const hosts = await Promise.all(machines.map((machine) => inspectMachine(session, machine, version)))
  if (!(await isRootOnServer(session))) return hosts
  const local = await inspect(session, { name: hostname(), machine: undefined }, version)
  const hasAgent = local.facts?.services.includes('flotilla-agent')
  // The services of a busy host may be restarting.
  return local.facts?.isBusy || (runsServer(local) && !hasAgent) ? [local, ...hosts] : hosts
}

async function inspectMachine(session: UpgradeSession, machine: Machine, version: string): Promise<Host> {
  const host = { name: machine.metadata.name, machine }
  const error = explainUnavailable(machine)
  if (error !== undefined) return { ...host, error }
  return mayRunPackage(machine) ? inspect(session, host, version) : host
}

async function inspect(session: UpgradeSession, host: Host, version: string): Promise<Host> {
  const { hosts, signal } = session
  try {
    const timeoutMs = scaledTimeout(INSPECT_TIMEOUT_MS)
    const facts = await retryFor(session, timeoutMs, () => hosts.inspect(toHostName(host), version, signal))
    return { ...host, facts }
  } catch (error) {
    if (signal.aborted || isAccessDenied(error)) throw error
    return { ...host, error: `cannot be inspected: ${errorMessage(error)}` }
  }
}

/** Only root can read the CA in the data directory, and only a server of this fleet has the same one. */
async function isRootOnServer({ api }: Session): Promise<boolean> {
  const localCa = await readFile(join(DATA_DIR, 'pki/ca.crt'), 'utf8').catch(() => undefined)
  if (!localCa) return false
  return hasCommonCa(api.caCertificate ?? '', localCa)
}

function isAccessDenied(error: unknown): boolean {
  return isApiError(error, 401, 403)
}

export async function listServers({ api, signal }: Session): Promise<Server[]> {
  const { items: leases } = await listObjects(api, LEASES, { fieldSelector: 'metadata.namespace=kube-system', signal })
  const serverLeases = leases.filter(({ metadata }) => metadata.name.startsWith('flotilla-server-'))
  if (serverLeases.length > 0) return serverLeases.map(toServer)
  // A server on the embedded store has no Lease, and release 0.2.0 has no report either.
  const report = await callRoute(api, FLEET_REPORT, { signal }).catch(ignoreApiError(404))
  return [{ address: 'the server', version: report?.serverVersion }]
}

/** The holder of a server's Lease is `HOST:PORT` or `[IPV6]:PORT`. */
function toServer({ metadata, spec }: Lease): Server {
  return {
    address: spec?.holderIdentity?.replace(/^\[|\]?:\d+$/g, '') ?? '',
    version: ServerStatusJson.read({ metadata })?.version,
  }
}

export async function readLeaderIdentity({ api, signal }: Session): Promise<string | undefined> {
  const fieldSelector = `metadata.namespace=default,metadata.name=${CONTROLLERS_LEASE}`
  const { items: leases } = await listObjects(api, LEASES, { fieldSelector, signal })
  return leases[0]?.spec?.holderIdentity ?? undefined
}
