/** Reads the facts. Changes nothing, and a fact that cannot be read does not affect the others. */
import { lookup } from 'node:dns/promises'
import type { Secret } from '../../crds/index.ts'
import { RECEIVER_SECRET_TYPE } from '../../crds/keys/server.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import {
  DNS_NAMES,
  INGRESSES,
  LEASES,
  MACHINES,
  type ObjectOfType,
  type ResourceType,
  SECRETS,
} from '../../lib/client/resources.ts'
import { readTokenSecret, TOKEN_TYPE } from '../../lib/domain/access/bootstrap-token.ts'
import { CONTROL_PLANE } from '../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { assess } from '../../lib/domain/operations/client/diagnosis.ts'
import { requireSupportedServer } from '../../lib/domain/operations/client/fleet-info.ts'
import { callRoute, listObjects, type Route, type Selection } from '../../lib/domain/operations/client/objects.ts'
import { ETCD_MEMBERS, SIMULATION } from '../../lib/domain/operations/client/routes.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { Session } from '../cli/client/session.ts'
import { isDenialStored } from '../cli/etcd-v2/legacy-clients.ts'
import type { RunScript } from '../install/live-restore/enable.ts'
import { createRunner } from '../install/machine-scripts.ts'
import {
  type FactName,
  type Facts,
  LISTED_KINDS,
  type Observations,
  type Observed,
  type ObservedByName,
  type Site,
} from './facts.ts'
import { inspectHost, inspectRunningDocker } from './hosts.ts'
import { findMaintainedName } from './maintained-names.ts'

type ListName = keyof typeof LISTED_KINDS
type Readers = { readonly [Name in Exclude<FactName, ListName>]: (session: Session) => Promise<Facts[Name]> }

const API_VERSIONS: Route<unknown> = { method: 'GET', path: '/api' }
const CONCURRENCY = 8
const INSPECTION_TIMEOUT_MS = 30_000

const READERS: Readers = {
  now: async () => new Date(),
  hosts: (session) => inspectMachines(session, inspectHost),
  dockerDaemons: (session) => inspectMachines(session, inspectRunningDocker),
  sites: resolveSites,
  async announcedServers(session) {
    const leases = await listLive(session, LEASES, { namespace: 'kube-system' })
    return leases.filter(({ metadata }) => metadata.name.startsWith('flotilla-server-')).length
  },
  async etcdMembers({ api, signal }) {
    const report = await callRoute(api, ETCD_MEMBERS, { signal }).catch(ignoreApiError(404))
    return report?.members
  },
  async clocks(session) {
    const [assessment] = await assess(session, [{ kind: CONTROL_PLANE, name: 'clocks' }])
    if (assessment === undefined) throw new Error('the server returned no assessment')
    return assessment
  },
  machineLosses: ({ api, signal }) => callRoute(api, SIMULATION, { body: { scenario: 'each' }, signal }),
  legacyClients: async (session) => ({ isDenied: await isDenialStored(session) }),
  async joinTokens(session) {
    const secrets = await listSystemSecrets(session, TOKEN_TYPE)
    return secrets.flatMap((secret) => readTokenSecret(secret) ?? [])
  },
  async heartbeatSecrets(session) {
    const secrets = await listSystemSecrets(session, RECEIVER_SECRET_TYPE)
    return secrets.filter(({ data }) => data?.heartbeatUrl).map(({ metadata }) => metadata.name)
  },
}

/** Rejects if no server is reachable, or if it rejects the kubeconfig. */
export async function observe(session: Session, names: readonly FactName[]): Promise<Observations> {
  const { api, signal } = session
  await callRoute(api, API_VERSIONS, { signal })
  await requireSupportedServer(session)
  const read = (name: FactName): Promise<unknown> =>
    isListName(name) ? listLive<ResourceType>(session, LISTED_KINDS[name]) : READERS[name](session)
  return Object.fromEntries(await observeEach(names, read, signal))
}

function isListName(name: FactName): name is ListName {
  return name in LISTED_KINDS
}

/** Reads each distinct name once. The result is sorted by name. */
async function observeEach<Name extends string, T>(
  names: readonly Name[],
  read: (name: Name) => Promise<T>,
  signal: AbortSignal,
): Promise<ObservedByName<T>> {
  const entries: [Name, Observed<T>][] = []
  await forEachConcurrently([...new Set(names)], CONCURRENCY, async (name) => {
    signal.throwIfAborted()
    try {
      entries.push([name, { value: await read(name) }])
    } catch (error) {
      signal.throwIfAborted()
      entries.push([name, { error: errorMessage(error) }])
    }
  })
  return new Map(entries.sort(([a], [b]) => a.localeCompare(b)))
}

/** Omits the objects that are being deleted. */
async function listLive<R extends ResourceType>(
  { api, signal }: Session,
  type: R,
  selection: Selection = {},
): Promise<readonly ObjectOfType<R>[]> {
  const { items } = await listObjects(api, type, { ...selection, signal })
  return items.filter(({ metadata }) => metadata.deletionTimestamp === undefined)
}

function listSystemSecrets(session: Session, type: string): Promise<readonly Secret[]> {
  return listLive(session, SECRETS, { namespace: 'kube-system', fieldSelector: `type=${type}` })
}

async function inspectMachines<T>(
  session: Session,
  inspect: (run: RunScript) => Promise<T>,
): Promise<ObservedByName<T>> {
  const machines = new Map((await listLive(session, MACHINES)).map((machine) => [machine.metadata.name, machine]))
  if (machines.size === 0) throw new Error('the fleet has no machines')
  const read = async (name: string): Promise<T> => {
    if (!isMachineReady(machines.get(name))) throw new Error('the machine is not ready')
    return await inspect(createRunner(session, name, scaledTimeout(INSPECTION_TIMEOUT_MS))).catch(shortenUnreachable)
  }
  return observeEach([...machines.keys()], read, session.signal)
}

/** Every item about hosts repeats the message. */
function shortenUnreachable(error: unknown): never {
  const isUnreachable = isApiError(error, 503) && error.message.startsWith('the agent cannot be reached')
  throw isUnreachable ? new Error('its agent is unreachable', { cause: error }) : error
}

function explainLookupFailure(cause: NodeJS.ErrnoException, isMaintained: boolean): never {
  const advice = isMaintained ? "; the fleet maintains it, so check the zone's delegation and your resolver" : ''
  throw new Error(`this workstation cannot resolve it (${cause.code})${advice}`, { cause })
}

/** The system's resolver applies its own timeout. */
async function resolveSites(session: Session): Promise<Facts['sites']> {
  const rules = (await listLive(session, INGRESSES)).flatMap(({ spec }) => spec?.rules ?? [])
  const names = rules.flatMap(({ host }) => (host && !host.startsWith('*') ? host : []))
  // A server that does not have the kind maintains no names.
  const maintained = (await listLive(session, DNS_NAMES).catch(ignoreApiError(404))) ?? []
  const resolve = async (name: string): Promise<Site> => {
    const isMaintained = maintained.some(({ metadata, status }) => metadata.name === name && status?.addresses?.length)
    const found = await lookup(name, { all: true }).catch((error) => explainLookupFailure(error, isMaintained))
    return { addresses: found.map(({ address }) => address), maintainedBy: await findMaintainedName(name, maintained) }
  }
  return observeEach(names, resolve, session.signal)
}
