/**
 * Finds the containers that a Unit runs with `docker run` or `docker start --attach`. They are children of Docker, so
 * they are outside the Unit's cgroup, and only the arguments of the waiting client identify them.
 *
 * Everything is read from files, because Docker and systemd may be waiting for memory when the result is needed.
 */
import { readdirSync, writeFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { LABEL } from '../../crds/keys/containers.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { readStartTime } from '../pods/processes.ts'
import { type Cgroups, findContainerGroup, type Group } from '../stats/cgroups.ts'

export interface UnitContainer {
  /** Its name in Docker. */
  readonly container: string
  readonly group: Group
  /** The `docker` process that waits for it. */
  readonly clientPid: number
}

interface Client {
  readonly pid: number
  /** In clock ticks since the boot. */
  readonly startTime: number
  readonly verb: 'run' | 'start'
  /** The arguments after the verb. */
  readonly args: readonly string[]
}

interface Container {
  readonly id: string
  readonly name: string
  readonly pid: number
  readonly startTime: number
  readonly image: string
  readonly command: readonly string[]
  /** Whether a client waits for it, and it does not belong to a pod. */
  readonly isForeground: boolean
  readonly group: Group
}

/** The fields of Docker's `config.v2.json` that identify a container. */
interface StoredContainer {
  readonly Name: string
  readonly State: { readonly Pid: number }
  readonly Config: {
    readonly Image: string
    readonly Cmd: readonly string[] | null
    readonly AttachStdout: boolean
    readonly AttachStderr: boolean
    readonly Labels: Readonly<Record<string, string>> | null
  }
}

/** Has a directory for each running container. */
const RUNTIME_STATE = '/run/docker/runtime-runc/moby'
const GLOBAL_OPTIONS_WITH_VALUE = ['--config', '--context', '-c', '--host', '-H', '--log-level', '-l']

/** The running containers by ID. Their records are on a disk, which may be busy when they are needed again. */
let known: ReadonlyMap<string, Container> = new Map()

/** `pids` are the Unit's processes. Costs one read for each, unless one is a Docker client. */
export function findUnitContainers(pids: readonly number[], runtimeState = RUNTIME_STATE): UnitContainer[] {
  const clients = pids.flatMap(readClient)
  if (clients.length === 0) return []
  const containers = listContainers(runtimeState)
  return clients.flatMap((client) => {
    const found = findContainersOf(client, containers)
    return found.map(({ name, group }) => ({ container: name, group, clientPid: client.pid }))
  })
}

/**
 * Gives the container its Unit's `oom_score_adj`, unless it has one. With Docker's default of 0, the kernel would kill
 * nearly every other workload before it.
 */
export function inheritOomScore({ group, clientPid }: UnitContainer, cgroups: Cgroups): void {
  const fileOf = (pid: number): string => `/proc/${pid}/oom_score_adj`
  const score = Number(readTextOrEmpty(fileOf(clientPid)))
  if (score <= 0) return
  for (const pid of cgroups.listProcesses(group)) {
    if (readTextOrEmpty(fileOf(pid)).trim() !== '0') continue
    try {
      writeFileSync(fileOf(pid), String(score))
    } catch {
      // The process has exited.
    }
  }
}

function findContainersOf(client: Client, containers: readonly Container[]): Container[] {
  if (client.verb === 'start')
    return containers.filter(({ id, name }) => client.args.includes(name) || client.args.includes(id))
  const candidates = containers.filter((container) => couldHaveCreated(client, container))
  if (candidates.length <= 1) return candidates
  // Identical commands without a name, as in the instances of a template, get their containers in the order of starting.
  const rivals = listNumbers('/proc').flatMap(readClient).sort(compareStarts)
  const unclaimed = new Set(containers)
  for (const rival of rivals) {
    const claimed = [...unclaimed].find((container) => couldHaveCreated(rival, container))
    if (rival.pid === client.pid) return claimed ? [claimed] : []
    if (claimed) unclaimed.delete(claimed)
  }
  return []
}

/** The image separates Docker's options from the container's command, so the options need not be parsed. */
function couldHaveCreated({ verb, args, startTime }: Client, container: Container): boolean {
  if (verb !== 'run' || !container.isForeground || container.startTime < startTime) return false
  return args.some((argument, index) => {
    if (argument !== container.image) return false
    const command = args.slice(index + 1)
    const name = findNameOption(args.slice(0, index))
    const hasCommand = command.length === 0 || isDeepStrictEqual(command, container.command)
    return hasCommand && (name === undefined || name === container.name)
  })
}

function findNameOption(options: readonly string[]): string | undefined {
  const words = options.flatMap((option) => (option.startsWith('--name=') ? option.split('=') : option))
  const index = words.lastIndexOf('--name')
  return index < 0 ? undefined : words[index + 1]?.replace(/^\//, '')
}

function readClient(pid: number): Client | [] {
  if (readTextOrEmpty(`/proc/${pid}/comm`) !== 'docker\n') return []
  const words = readTextOrEmpty(`/proc/${pid}/cmdline`).split('\0').slice(1, -1)
  const isVerb = (word: string, index: number): boolean =>
    !word.startsWith('-') && word !== 'container' && !GLOBAL_OPTIONS_WITH_VALUE.includes(words[index - 1] ?? '')
  const verbIndex = words.findIndex(isVerb)
  const verb = words[verbIndex]
  const startTime = readStartTime(pid)
  if ((verb !== 'run' && verb !== 'start') || startTime === undefined) return []
  return { pid, startTime, verb, args: words.slice(verbIndex + 1) }
}

/** Oldest first. */
function listContainers(runtimeState: string): Container[] {
  const containers = listNames(runtimeState).flatMap((id) => {
    const cached = known.get(id)
    return cached && readStartTime(cached.pid) === cached.startTime ? cached : readContainer(runtimeState, id)
  })
  known = new Map(containers.map((container) => [container.id, container]))
  return containers.sort(compareStarts)
}

function readContainer(runtimeState: string, id: string): Container | [] {
  // The source of a mount such as /etc/hostname reveals Docker's data directory.
  const strings = readTextOrEmpty(`${runtimeState}/${id}/state.json`).split('"')
  const source = strings.find((text) => text.startsWith('/') && text.includes(`/containers/${id}/`))
  if (source === undefined) return []
  const directory = source.slice(0, source.indexOf(id) + id.length)
  try {
    const { Name, State, Config }: StoredContainer = JSON.parse(readTextOrEmpty(`${directory}/config.v2.json`))
    const procCgroup = readTextOrEmpty(`/proc/${State.Pid}/cgroup`)
    const startTime = readStartTime(State.Pid)
    if (!procCgroup.includes(id) || startTime === undefined) return []
    const isForeground = (Config.AttachStdout || Config.AttachStderr) && Config.Labels?.[LABEL.uid] === undefined
    const identity = { id, name: Name.slice(1), image: Config.Image, command: Config.Cmd ?? [] }
    return { ...identity, pid: State.Pid, startTime, isForeground, group: findContainerGroup(procCgroup, id) }
  } catch {
    // Docker is removing the container.
    return []
  }
}

function compareStarts(a: Client | Container, b: Client | Container): number {
  return a.startTime - b.startTime || a.pid - b.pid
}

function listNumbers(directory: string): number[] {
  return listNames(directory).map(Number).filter(Number.isInteger)
}

function listNames(directory: string): string[] {
  try {
    return readdirSync(directory)
  } catch {
    // Docker has not run a container since the boot.
    return []
  }
}
