/** Lists Docker's containers, inspecting only those that changed. */
import { posix } from 'node:path'
import type Dockerode from 'dockerode'
import { LABEL } from '../../crds/keys/containers.ts'
import { batches } from '../../lib/util/batches.ts'
import type { Inspector } from './broken-containers.ts'
import type { AnonymousVolume, EngineContainer } from './engine-container.ts'
import { enforceOomGroup, isOomKillLogged } from './oom.ts'
import { hasVanished, readProcessTable } from './processes.ts'
import { appliedSize } from './sandbox/resources.ts'
import { readSecretArguments, withoutProgram } from './secret-arguments.ts'

/** Containers inspected concurrently. */
const INSPECT_CONCURRENCY = 16

export interface ListingCache {
  readonly inspector: Inspector
  readonly inspected: Map<string, EngineContainer>
  /** Created here and not started yet. Docker blocks an inspection of a container while it starts it. */
  readonly unstarted: Map<string, EngineContainer>
  /** Named in an event, or acted on, since the last listing. Docker reports an exit before its list shows it. */
  readonly invalidated: Set<string>
  /** When Docker was last asked for all containers, if its events have been received without a gap since. */
  completeAtMs?: number | undefined
  isWatching?: boolean
}

/** Docker builds the whole list for each request, so a burst of changes is followed through its events. */
const RELIST_MS = 2_000

/** All containers with the label. */
export async function listContainers(
  docker: Dockerode,
  cache: ListingCache,
  label: string,
): Promise<EngineContainer[]> {
  const [begunMs, { completeAtMs, isWatching }] = [performance.now(), cache]
  const isRecent = completeAtMs !== undefined && begunMs - completeAtMs < RELIST_MS
  cache.completeAtMs = undefined // if this fails, the next call lists everything
  const mayFollowEvents = isRecent && isWatching && !cache.inspector.hasSuspects()
  const changed = mayFollowEvents ? await listChanged(cache) : undefined
  const found = changed ?? (await listAll(docker, cache, label))
  if (isWatching && cache.isWatching) cache.completeAtMs = changed ? completeAtMs : begunMs
  return found
}

/** Undefined if an inspection fails, because the container's state is then derived from the whole list. */
async function listChanged({ inspector, inspected, unstarted, invalidated }: ListingCache) {
  const isUnsettled = ({ state }: EngineContainer) => state !== 'running' && state !== 'exited'
  const unsettled = [...inspected.values()].filter(isUnsettled).map(({ id }) => id)
  const ids = [...new Set([...invalidated, ...unsettled])].filter((id) => !unstarted.has(id))
  const created = [...unstarted.values()].filter(({ id }) => !inspected.has(id))
  invalidated.clear()
  for (const id of ids) inspected.delete(id)
  for (const batch of batches(ids, INSPECT_CONCURRENCY)) {
    const some = await Promise.all(batch.map(inspector.inspect))
    for (const one of some) if (one && one !== 'suspect') inspected.set(one.id, one)
    if (some.includes('suspect')) return undefined
  }
  return [...inspected.values(), ...created]
}

/** The list has no exit codes or times, so a container is inspected when its state changes or an event names it. */
async function listAll(
  docker: Dockerode,
  { inspector, inspected, unstarted, invalidated }: ListingCache,
  label: string,
): Promise<EngineContainer[]> {
  // Dropped before the request, so that a listing that fails does not lose the events.
  for (const id of invalidated) inspected.delete(id)
  invalidated.clear()
  const listed = await docker.listContainers({ all: true, filters: JSON.stringify({ label: [label] }) })
  const ids = new Set(listed.map(({ Id }) => Id))
  for (const id of inspected.keys()) if (!ids.has(id)) inspected.delete(id)
  inspector.retainOnly(ids)
  const found: EngineContainer[] = []
  const suspects: Dockerode.ContainerInfo[] = []
  for (const batch of batches(listed, INSPECT_CONCURRENCY)) {
    const some = batch.map(async (one) => {
      if (one.State === 'created' && unstarted.has(one.Id)) return unstarted.get(one.Id)
      const before = inspected.get(one.Id)
      if (before?.state === one.State && one.State !== 'created' && !hasVanished(before)) return before
      inspected.delete(one.Id)
      const now = await inspector.inspect(one.Id)
      if (now === 'suspect') {
        suspects.push(one)
        return undefined
      }
      if (now) inspected.set(one.Id, now)
      return now
    })
    found.push(...(await Promise.all(some)).filter((one) => one !== undefined))
  }
  if (suspects.length === 0) return found
  const processes = readProcessTable()
  return [...found, ...suspects.map((one) => inspector.derive(one, processes))]
}

/** Inspects the container and, if it is running, makes an OOM kill apply to all of its processes. */
export async function inspectAndEnforce(
  docker: Dockerode,
  id: string,
  signal?: AbortSignal,
): Promise<EngineContainer | undefined> {
  const container = await inspectContainer(docker, id, signal)
  if (container) enforceOomGroup(container)
  return container
}

export async function inspectContainer(
  docker: Dockerode,
  id: string,
  abortSignal?: AbortSignal,
): Promise<EngineContainer | undefined> {
  try {
    return toEngineContainer(await docker.getContainer(id).inspect(abortSignal ? { abortSignal } : {}))
  } catch (error) {
    if ((error as { statusCode?: number }).statusCode === 404) return undefined
    throw error
  }
}

function listAnonymousVolumes({ Mounts, HostConfig, Created }: Dockerode.ContainerInspectInfo): AnonymousVolume[] {
  const requested = new Set((HostConfig?.Mounts ?? []).map(({ Source }) => Source))
  return (Mounts ?? []).flatMap(({ Name: name, Source: source, Destination }) =>
    name && source && !requested.has(name)
      ? { path: posix.resolve('/', Destination), name, source, createdAt: Created }
      : [],
  )
}

function toEngineContainer(info: Dockerode.ContainerInspectInfo): EngineContainer {
  const { Id, Config, State, Image, HostConfig, LogPath, Path, NetworkSettings } = info
  const anonymousVolumes = listAnonymousVolumes(info)
  const networks = Object.values(NetworkSettings.Networks ?? {})
  const mayQuoteSecret = State.Error && [...readSecretArguments(Config.Env).values()].includes(Path)
  const assigned = State.Running ? Config.Labels?.[LABEL.address]?.split('/')[0] : undefined
  return {
    id: Id,
    labels: Config.Labels ?? {},
    state: State.Status as EngineContainer['state'],
    image: Config.Labels?.[LABEL.image] ?? Config.Image,
    imageId: Image,
    startedAt: timeOf(State.StartedAt),
    finishedAt: timeOf(State.FinishedAt),
    exitCode: State.ExitCode,
    isOutOfMemory: State.OOMKilled || isOomKillLogged({ id: Id, exitCode: State.ExitCode }),
    error: mayQuoteSecret ? withoutProgram(State.Error) : State.Error,
    pid: State.Pid,
    address: assigned ?? networks.map(({ IPAddress }) => IPAddress).find(Boolean),
    logPath: LogPath || undefined,
    size: appliedSize(HostConfig),
    ...(anonymousVolumes.length > 0 && { anonymousVolumes }),
  }
}

/** Docker reports "never" as the year 1. */
function timeOf(text: string): string | undefined {
  return text.startsWith('0001-') ? undefined : text
}

/** API 1.52 dropped the top-level `id`. */
interface DockerEvent {
  readonly id?: string
  readonly Action?: string
  readonly Actor?: { readonly ID?: string }
}

/** Events are only hints to inspect again. The caller that starts a container learns the outcome from its own request. */
export async function* watchContainerEvents(
  subscribe: () => Promise<NodeJS.ReadableStream>,
  cache: ListingCache,
): AsyncIterable<void> {
  const { unstarted, invalidated } = cache
  const stream = await subscribe()
  cache.isWatching = true
  try {
    let rest = ''
    for await (const chunk of stream) {
      const lines = `${rest}${chunk}`.split('\n')
      rest = lines.pop() ?? ''
      const events = lines.filter((line) => line.trim() !== '').map((line) => JSON.parse(line) as DockerEvent)
      const ids = events.map(({ Actor, id, Action }) => {
        const container = Actor?.ID ?? id ?? ''
        invalidated.add(container)
        if (Action === 'destroy') unstarted.delete(container)
        return container
      })
      if (ids.some((id) => !unstarted.has(id))) yield
    }
  } finally {
    Object.assign(cache, { isWatching: false, completeAtMs: undefined })
  }
}
