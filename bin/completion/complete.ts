/** The hidden `__complete` command. A shell blocks on it, so it prints nothing if the server is slow. */

import type { Command, Option } from 'commander'
import {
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
} from '../../lib/client/resources.ts'
import { listObjects } from '../../lib/domain/operations/client/objects.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { type Api, openApi } from '../cli/client/api.ts'
import type { Io } from '../cli/terminal/io.ts'
import { describeProgram } from './scripts.ts'
import { findArgument, readChoice, readLine, type TypedLine, valuesOf } from './typed-line.ts'

const DEADLINE_MS = 1_500

/** Never rejects: a completion that fails offers nothing. */
export async function complete(program: Command, io: Io, words: readonly string[]): Promise<void> {
  const line = readLine(words, program)
  // The command itself reports an error when it is run.
  const found = listFixedWords(line) ?? (await queryServer(io, line).catch(() => []))
  for (const word of found) if (word.startsWith(line.current)) io.stdout.write(`${word}\n`)
}

/** Subcommands and choices. Undefined if the candidates depend on the server. */
function listFixedWords(line: TypedLine): readonly string[] | undefined {
  const { command, path, before, option } = line
  if (option) return option.argChoices
  if ([...path, ...before].join(' ') === 'help')
    return describeProgram(command.parent ?? command).map(({ name }) => name)
  if (command.commands.length === 0 || before.length > 0) return findArgument(line)?.argChoices
  const subcommands = command.createHelp().visibleCommands(command)
  return subcommands.map((each) => each.name()).filter((name) => name !== 'help')
}

async function queryServer(io: Io, line: TypedLine): Promise<string[]> {
  const api = openApi(readChoice(line), io.env)
  const query = (signal: AbortSignal): Promise<string[]> =>
    line.option ? optionValues({ api, signal }, line.option) : argumentValues({ api, signal }, line)
  return await withDeadline(undefined, DEADLINE_MS, query).finally(() => api.close())
}

const MAX_NAMES = 500
const ACCEPT = 'application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io,application/json'

/** By the name of an argument. */
const ARGUMENT_TYPES: Readonly<Record<string, ResourceType>> = {
  unit: UNITS,
  machine: MACHINES,
  machines: MACHINES,
  namespace: NAMESPACES,
}

async function optionValues(requestContext: RequestContext, { flags }: Option): Promise<string[]> {
  if (/(?:--|<)namespace\b|--project-name/.test(flags)) return await namesOf(requestContext, NAMESPACES)
  return /--machine |<machine>/.test(flags) ? await namesOf(requestContext, MACHINES) : []
}

async function composeServices(requestContext: RequestContext, line: TypedLine): Promise<string[]> {
  const { findProjectName } = await import('../compose/commands/project-name.ts')
  const { readDeployed } = await import('../compose/commands/deployed.ts')
  const flags = {
    ...readChoice(line),
    files: valuesOf(line, '--file'),
    envFile: valuesOf(line, '--env-file'),
    projectDirectory: valuesOf(line, '--project-directory').at(-1),
  }
  const project = await findProjectName(flags, requestContext.signal)
  const { services } = await readDeployed(requestContext, project)
  return services.map(({ name }) => name)
}

interface RequestContext {
  readonly api: Api
  readonly signal: AbortSignal
}

async function argumentValues(requestContext: RequestContext, line: TypedLine): Promise<string[]> {
  const {
    path: [verb = ''],
    before,
    current,
  } = line
  const argument = findArgument(line)?.name() ?? ''
  const type = ARGUMENT_TYPES[argument] ?? (KIND_NAME_VERBS.includes(verb) ? knownType(before[0] ?? '') : undefined)
  if (type) return await namesOf(requestContext, type)
  if (argument === '' || argument === 'command') return []
  switch (verb) {
    case 'compose':
      return await composeServices(requestContext, line)
    case 'get':
    case 'delete':
    case 'watch':
      return await kindsAndNames(requestContext, before, current)
    case 'journal':
      return await references(requestContext, current, [...RUNNING, 'ingress', 'namespace'])
    case 'restart':
      return await references(requestContext, current, RESTARTABLE)
    case 'status':
    case 'why':
      return await references(requestContext, current, EXPLAINED)
    case 'history':
    case 'undo':
      return await references(requestContext, current, await editedKinds(requestContext))
    case 'set':
    case 'expose':
      return before.length > 0 ? [] : await references(requestContext, current, APPLICATIONS)
    case 'update':
      return argument === 'policy' ? await namesOf(requestContext, UPDATE_POLICIES) : []
    case 'top':
      return [...(before.length > 0 ? [] : TOP_LISTS), ...(await references(requestContext, current, RUNNING))]
    case 'exec':
      return await references(requestContext, current, RUNNING, MACHINES)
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
const APPLICATIONS = singulars([UNITS, DEPLOYMENTS, STATEFUL_SETS])
/** They also accept `KIND NAME` as two words. */
const KIND_NAME_VERBS = ['journal', 'restart', 'status', 'why', 'history', 'undo']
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
  const query = { limit: String(MAX_NAMES) }
  const { items } = await listObjects(api, type, { namespace, query, accept: ACCEPT, signal })
  return items.map(({ metadata }) => metadata.name)
}
