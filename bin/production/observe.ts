/** Reads the facts. Changes nothing, and a fact that cannot be read does not affect the others. */
import { lookup } from 'node:dns/promises'
import { DNSName } from '../../crds/dns/dns-name.ts'
import { Lease, Machine, Secret } from '../../crds/index.ts'
import type { Kind, ObjectOf } from '../../crds/kind/kind.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { RECEIVER_SECRET_TYPE } from '../../crds/notification/receiver.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import type { ListOptions } from '../../lib/client/client.ts'
import { typedClient } from '../../lib/client/typed-client.ts'
import { readTokenSecret, TOKEN_TYPE } from '../../lib/domain/access/bootstrap-token.ts'
import { CONTROL_PLANE } from '../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { MEMBERS_PATH, type MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import { SIMULATION_PATH, type SimulationReport } from '../../lib/domain/workloads/simulation.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { assess } from '../cli/client/diagnosis.ts'
import { requireSupportedServer } from '../cli/client/fleet-info.ts'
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

const CONCURRENCY = 8
const INSPECTION_TIMEOUT_MS = 30_000

const READERS: Readers = {
  now: async () => new Date(),
  hosts: (session) => inspectMachines(session, inspectHost),
  dockerDaemons: (session) => inspectMachines(session, inspectRunningDocker),
  sites: resolveSites,
  async announcedServers(session) {
    const leases = await list(session, Lease, { namespace: 'kube-system' })
    return leases.filter(({ metadata }) => metadata.name.startsWith('flotilla-server-')).length
  },
  async etcdMembers({ api, signal }) {
    const response = await api.request('GET', MEMBERS_PATH, { signal }).catch(ignoreApiError(404))
    return response && (response.value as { members: MemberReport[] }).members
  },
  async clocks(session) {
    const [assessment] = await assess(session, [{ kind: CONTROL_PLANE, name: 'clocks' }])
    if (assessment === undefined) throw new Error('the server returned no assessment')
    return assessment
  },
  async machineLosses({ api, signal }) {
    const { value } = await api.request('POST', SIMULATION_PATH, { body: { scenario: 'each' }, signal })
    return value as SimulationReport
  },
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
  await api.request('GET', '/api', { signal })
  await requireSupportedServer(session)
  const read = (name: FactName): Promise<unknown> =>
    isListName(name) ? list<Kind>(session, LISTED_KINDS[name]) : READERS[name](session)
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

async function list<K extends Kind>(
  { api, signal }: Session,
  kind: K,
  options: ListOptions = {},
): Promise<readonly ObjectOf<K>[]> {
  const { items } = await typedClient(api).list(kind, { ...options, signal })
  return items.filter(({ metadata }) => metadata.deletionTimestamp === undefined)
}

function listSystemSecrets(session: Session, type: string): Promise<readonly Secret[]> {
  return list(session, Secret, { namespace: 'kube-system', fieldSelector: `type=${type}` })
}

async function inspectMachines<T>(
  session: Session,
  inspect: (run: RunScript) => Promise<T>,
): Promise<ObservedByName<T>> {
  const machines = new Map((await list(session, Machine)).map((machine) => [machine.metadata.name, machine]))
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
  const rules = (await list(session, Ingress)).flatMap(({ spec }) => spec?.rules ?? [])
  const names = rules.flatMap(({ host }) => (host && !host.startsWith('*') ? host : []))
  // A server that does not have the kind maintains no names.
  const maintained = (await list(session, DNSName).catch(ignoreApiError(404))) ?? []
  const resolve = async (name: string): Promise<Site> => {
    const isMaintained = maintained.some(({ metadata, status }) => metadata.name === name && status?.addresses?.length)
    const found = await lookup(name, { all: true }).catch((error) => explainLookupFailure(error, isMaintained))
    return { addresses: found.map(({ address }) => address), maintainedBy: await findMaintainedName(name, maintained) }
  }
  return observeEach(names, resolve, session.signal)
}
