/** The hidden `__complete` command. A shell blocks on it, so it prints nothing if the server is slow. */
import type { Command } from 'commander'
import {
  collectionPath,
  DAEMON_SETS,
  DEPLOYMENTS,
  discover,
  knownType,
  MACHINES,
  NAMESPACES,
  PODS,
  REPLICA_SETS,
  type ResourceType,
  resolveTypes,
  SERVICES,
  STATEFUL_SETS,
  UNITS,
  UPDATE_POLICIES,
  WORKLOAD_TYPES,
} from '../../../lib/client/resources.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { type Api, openApi } from '../client/api.ts'
import type { KubeconfigChoice } from '../client/kubeconfig.ts'
import { LINE_COUNT } from '../client/namespace-options.ts'
import type { Io } from '../terminal/io.ts'
import { type CommandDescription, describeProgram } from './scripts.ts'

const DEADLINE_MS = 1_500

/** Never rejects: a completion that fails offers nothing. */
export async function complete(program: Command, io: Io, words: readonly string[]): Promise<void> {
  const line = readLine(words, describeProgram(program))
  const steps = line.before.length > 0 ? [] : subcommandsOf(program, line.command)
  if (steps.length > 0) {
    for (const step of steps) if (step.startsWith(line.current)) io.stdout.write(`${step}\n`)
    return
  }
  try {
    const api = openApi(line.choice, io.env)
    const found = await withDeadline(undefined, DEADLINE_MS, (signal) => candidates(api, line, signal)).finally(() =>
      api.close(),
    )
    for (const word of found) io.stdout.write(`${word}\n`)
  } catch {
    // The command itself reports the error when it is run.
  }
}

function subcommandsOf(program: Command, name: string): string[] {
  if (name === 'help') return describeProgram(program).map((each) => each.name)
  const group = program.commands.find((each) => each.name() === name || each.aliases().includes(name))
  const subcommands = group?.createHelp().visibleCommands(group) ?? []
  return subcommands.map((each) => each.name()).filter((each) => each !== 'help')
}

const MAX_NAMES = 500
const ACCEPT = 'application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io,application/json'

/** Returns the candidates that start with the current word. */
async function candidates(api: Api, line: TypedLine, signal: AbortSignal): Promise<string[]> {
  const { command, before, current } = line
  const all =
    command === 'compose'
      ? await composeServices({ api, signal }, line)
      : await candidatesOf({ api, signal }, command, before, current)
  return all.filter((word) => word.startsWith(current))
}

async function composeServices(requestContext: RequestContext, { before, choice }: TypedLine): Promise<string[]> {
  const [verb, service] = before
  if (verb === 'rollback' || ((verb === 'exec' || verb === 'run') && service !== undefined)) return []
  const { findProjectName } = await import('../compose/commands/project-name.ts')
  const { readDeployed } = await import('../compose/commands/deployed.ts')
  const project = choice.namespace ?? (await findProjectName({ files: [] }, requestContext.signal))
  const { services } = await readDeployed(requestContext, project)
  return services.map(({ name }) => name)
}

interface RequestContext {
  readonly api: Api
  readonly signal: AbortSignal
}

async function candidatesOf(
  requestContext: RequestContext,
  command: string,
  before: readonly string[],
  current: string,
): Promise<string[]> {
  switch (command) {
    case 'get':
    case 'delete':
      return await kindsAndNames(requestContext, before, current)
    case 'watch':
      return before.length > 1 ? [] : await kindsAndNames(requestContext, before, current)
    case 'cat':
    case 'reload':
    case 'kill':
    case 'start':
    case 'stop':
    case 'load':
    case 'unload':
      return await namesOf(requestContext, UNITS)
    case 'journal':
    case 'logs':
      return await references(requestContext, current, RUNNING)
    case 'restart':
      return await references(requestContext, current, RESTARTABLE)
    case 'status':
      return await references(requestContext, current, EXPLAINED)
    case 'history':
    case 'undo':
      return before.length > 0 ? [] : await references(requestContext, current, await editedKinds(requestContext))
    case 'drain':
      return before.length > 0 ? [] : await namesOf(requestContext, MACHINES)
    case 'cordon':
    case 'uncordon':
    case 'reboot':
      return await namesOf(requestContext, MACHINES)
    case 'update':
      return await namesOf(requestContext, UPDATE_POLICIES)
    case 'why':
      return before.length > 0 ? [] : await references(requestContext, current, EXPLAINED)
    case 'top':
      return [...(before.length > 0 ? [] : TOP_LISTS), ...(await references(requestContext, current, RUNNING))]
    case 'exec':
      return before.length > 0 ? [] : await references(requestContext, current, RUNNING, MACHINES)
    default:
      return []
  }
}

async function kindsAndNames(
  requestContext: RequestContext,
  [kind]: readonly string[],
  current: string,
): Promise<string[]> {
  const types = await discover(requestContext.api, { signal: requestContext.signal })
  const at = current.indexOf('/')
  if (at > 0) return await prefixedNames(requestContext, only(types, current.slice(0, at)), current.slice(0, at))
  if (kind === undefined || kind.includes('/')) return [...new Set(types.map(({ plural }) => plural))]
  return await namesOf(requestContext, only(types, kind))
}

const singulars = (types: readonly ResourceType[]): string[] => types.map(({ singular }) => singular)

const RUNNING = singulars([UNITS, MACHINES, PODS, SERVICES, ...WORKLOAD_TYPES])
const RESTARTABLE = singulars([UNITS, PODS, DEPLOYMENTS, REPLICA_SETS, STATEFUL_SETS, DAEMON_SETS])
const EXPLAINED = [...RUNNING, 'ingress', 'persistentvolumeclaim', 'persistentvolume', 'updatepolicy']
const TOP_LISTS = [MACHINES, PODS, UNITS, ...WORKLOAD_TYPES].map(({ plural }) => plural)

async function editedKinds({ api, signal }: RequestContext): Promise<string[]> {
  const types = await discover(api, { signal })
  return [...new Set(singulars(types.filter(({ group }) => group !== 'metrics.k8s.io')))]
}

/** The name of a `bare` object, `kind/name`, or `kind/namespace/name`. `kinds` are offered before the first slash. */
async function references(
  requestContext: RequestContext,
  current: string,
  kinds: readonly string[],
  bare: ResourceType = UNITS,
): Promise<string[]> {
  const { api, signal } = requestContext
  const [kind = '', ...rest] = current.split('/')
  // Users who may not list units still get the kinds.
  if (rest.length === 0)
    return [...(await namesOf(requestContext, bare).catch(() => [])), ...kinds.map((each) => `${each}/`)]
  const type = knownType(kind) ?? only(await discover(api, { signal }), kind)
  if (!type.namespaced) return await prefixedNames(requestContext, type, kind)
  const [namespace] = rest
  if (rest.length > 1) return await prefixedNames(requestContext, type, `${kind}/${namespace}`, namespace)
  const [names, namespaces] = await Promise.all([
    prefixedNames(requestContext, type, kind),
    // Users who may not list namespaces still get the names.
    namesOf(requestContext, NAMESPACES).catch(() => []),
  ])
  return [...names, ...namespaces.filter((each) => each !== api.namespace).map((each) => `${kind}/${each}/`)]
}

function only(types: readonly ResourceType[], word: string): ResourceType {
  const [type] = resolveTypes(types, word)
  return type as ResourceType
}

async function prefixedNames(
  requestContext: RequestContext,
  type: ResourceType,
  prefix: string,
  namespace?: string,
): Promise<string[]> {
  return (await namesOf(requestContext, type, namespace)).map((name) => `${prefix}/${name}`)
}

async function namesOf(
  { api, signal }: RequestContext,
  type: ResourceType,
  namespace = api.namespace,
): Promise<string[]> {
  const path = collectionPath(type, namespace)
  const { value } = await api.request('GET', path, { query: { limit: String(MAX_NAMES) }, accept: ACCEPT, signal })
  const { items = [] } = value as { items?: readonly { readonly metadata: { readonly name: string } }[] }
  return items.map(({ metadata }) => metadata.name)
}

interface TypedLine {
  readonly command: string
  /** Arguments before the one that is being typed. */
  readonly before: readonly string[]
  readonly current: string
  readonly choice: KubeconfigChoice
}

/** `words` begins with the subcommand and ends with the word under the cursor, which may be empty. */
export function readLine(words: readonly string[], commands: readonly CommandDescription[]): TypedLine {
  const [command = '', ...rest] = words
  let scope = commands.find(({ name }) => name === command)
  let choice: KubeconfigChoice = {}
  const before: string[] = []
  const typed = rest.slice(0, -1)
  for (let at = 0; at < typed.length; at++) {
    const word = typed[at] ?? ''
    scope = scope?.subcommands?.find(({ name }) => name === word) ?? scope
    const option = scope?.options.find(({ names }) => names.includes(word))
    const value = option?.takesValue ? (typed[++at] ?? '') : undefined
    if (value) choice = { ...choice, ...readChoice(word, value) }
    if (value === undefined && !word.startsWith('-')) before.push(word)
  }
  return { command, before, current: rest.at(-1) ?? '', choice }
}

function readChoice(flag: string, value: string): KubeconfigChoice {
  if (flag === '--kubeconfig') return { kubeconfig: value }
  if (flag === '--data-dir') return { dataDir: value }
  const isNamespace =
    ['--namespace', '--project-name', '-p'].includes(flag) || (flag === '-n' && !LINE_COUNT.test(value))
  return isNamespace ? { namespace: value } : {}
}
