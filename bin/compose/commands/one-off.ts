/** Derives the objects of `compose run` from a mapped service. Pure. */
import { basename } from 'node:path'
import { CONFIG_HASH, ONE_OFF_LABEL } from '../../../crds/keys/compose.ts'
import { OWN_NAMES, RESTART_POLICY, START_ON_ATTACH } from '../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { type Labels, SERVICE_LABEL } from '../../../lib/domain/compose/names.ts'
import { specOf } from '../../../lib/domain/history/content.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { podAnnotations, podLabels, podSpec } from '../../../lib/domain/operations/compose/state.ts'
import type { ServicePlan } from '../deploy/plan.ts'
import type { ComposeMount, ComposeProject, ComposeService } from '../schema.ts'

export interface Overrides {
  readonly command: readonly string[]
  readonly variables: readonly (readonly [name: string, value: string])[]
  readonly entrypoint?: string
  readonly user?: string | undefined
  readonly workdir?: string | undefined
  /** `VOLUME:PATH[:ro]` */
  readonly volume?: readonly string[]
  readonly capAdd?: readonly string[]
  readonly capDrop?: readonly string[]
}

export interface OneOffSettings {
  readonly name: string
  /** Undefined if it runs in the background. */
  readonly streams: { readonly stdin: boolean; readonly tty: boolean } | undefined
  readonly isKept: boolean
}

/** A Job, because a drain evicts its pod, and because it deletes itself and what it owns if the client is killed. */
export interface OneOff {
  /** Suspended until the other objects exist. */
  readonly job: ApiObject
  /** Copies that no apply shares or collects. */
  readonly secrets: readonly ApiObject[]
  readonly policies: readonly ApiObject[]
}

const KEPT_SECONDS = 86_400
/** Leaves a client the time to read the result. */
const LEFTOVER_SECONDS = 60
const DATABASE_SERVERS = ['postgres', 'mysqld', 'mariadbd', 'mongod', 'redis-server', 'valkey-server']
const SHELL_TOKEN = /\s+|'[^']*'?|"(?:[^"\\]|\\[\s\S])*"?|\\[\s\S]?|[^\s'"\\]+/g

/** The arguments count as substituted, so the mapping stores them in the Secret. */
export function withOverrides(project: ComposeProject, name: string, overrides: Overrides): ComposeProject {
  const { command, variables, user, workdir, capAdd = [], capDrop = [] } = overrides
  const original = project.services[name] ?? {}
  const entrypoint = overrides.entrypoint === undefined ? undefined : splitCommandLine(overrides.entrypoint)
  const added = (overrides.volume ?? []).map((text) => parseMount(project, text))
  const kept = (original.volumes ?? []).filter(({ target }) => !added.some((mount) => mount.target === target))
  const replaced = {
    ...(entrypoint && { entrypoint }),
    ...((entrypoint || command.length > 0) && { command: [...command] }),
    ...(user && { user }),
    ...(workdir && { working_dir: workdir }),
    healthcheck: { disable: true },
  }
  const environment = Object.fromEntries(variables)
  const service: ComposeService = {
    ...original,
    ...replaced,
    // Several replicas could not write to the volume.
    ...(added.length > 0 && { volumes: [...kept, ...added], scale: 1 }),
    cap_add: [...(original.cap_add ?? []).filter((each) => !capDrop.includes(each)), ...capAdd],
    cap_drop: [...(original.cap_drop ?? []).filter((each) => !capAdd.includes(each)), ...capDrop],
    environment: { ...original.environment, ...environment },
  }
  const hidden = new Set([...(project.substitutedWords.get(name) ?? []), ...(entrypoint ?? []), ...command])
  return {
    ...project,
    services: { ...project.services, [name]: service },
    overriddenKeys: [
      ...Object.keys(replaced),
      ...Object.keys(environment).map((each) => `environment.${each}`),
      ...added.map(({ target }) => `volumes.${target}`),
    ],
    substitutedWords: new Map([...project.substitutedWords, [name, hidden]]),
  }
}

/** A local directory would only be uploaded, so whatever the command wrote to it would be lost. */
function parseMount({ volumes }: ComposeProject, text: string): ComposeMount {
  const [, source = '', target, mode] = /^([^:]+):(\/[^:]*?)\/?(?::(ro|rw))?$/.exec(text) ?? []
  if (target === undefined) throw new ProjectError(`-v ${text}: expected VOLUME:/PATH or VOLUME:/PATH:ro`)
  const keys = Object.keys(volumes)
  const key = keys.includes(source) ? source : keys.find((each) => volumes[each]?.name === source)
  if (key !== undefined) return { type: 'volume', source: key, target, read_only: mode === 'ro' }
  const problem = `${source} is not a volume of the active services (${keys.join(', ') || 'none'})`
  throw new ProjectError(`-v ${text}: ${problem}; pipe local files through standard input or output`)
}

/** Honors quotes and backslashes, but expands nothing. */
function splitCommandLine(line: string): string[] {
  const words: string[][] = [[]]
  for (const token of line.match(SHELL_TOKEN) ?? []) {
    if (token.trim() === '') words.push([])
    else words.at(-1)?.push(unquote(token))
  }
  return words.filter((parts) => parts.length > 0).map((parts) => parts.join(''))
}

function unquote(token: string): string {
  const [first] = token
  if (first === '\\') return token.slice(1)
  if (first !== '"' && first !== "'") return token
  if (token.length < 2 || !token.endsWith(first)) throw new ProjectError(`--entrypoint lacks a closing ${first}`)
  const quoted = token.slice(1, -1)
  return first === '"' ? quoted.replace(/\\(["\\$])/g, '$1') : quoted
}

/** Whether the container would run the service's server. The entrypoints of database images pass flags on to it. */
export function repeatsServer(service: ComposeService, { command, entrypoint }: Overrides): boolean {
  const words = [...splitCommandLine(entrypoint ?? ''), ...command]
  const [program] = words
  if (words.includes('--version') || words.includes('--help')) return false
  if (program === undefined || program.startsWith('-')) return true
  return DATABASE_SERVERS.includes(basename(program)) || words.join(' ') === service.command?.join(' ')
}

export function buildOneOff(service: ServicePlan, settings: OneOffSettings): OneOff {
  const workload = service.workload.object
  const objects = service.resources.map(({ object }) => object)
  const { name, isKept } = settings
  const metadata = { ...workload.metadata, name, labels: toOneOffLabels(workload.metadata.labels), annotations: {} }
  const secrets = objects.filter(({ kind }) => kind === 'Secret')
  const secretNames = new Map(secrets.map((secret, at) => [secret.metadata.name, `${name}-${at + 1}`]))
  // A Secret's name contains a digest, so no other value equals it.
  const renameSecrets = <T>(value: T): T =>
    JSON.parse(JSON.stringify(value), (_key, each) => secretNames.get(each) ?? each)
  const spec = {
    suspend: true,
    backoffLimit: 0,
    ttlSecondsAfterFinished: isKept ? KEPT_SECONDS : LEFTOVER_SECONDS,
    template: renameSecrets(toOneOffTemplate(workload, settings)),
  }
  const podSelector = { matchLabels: { 'batch.kubernetes.io/job-name': name } }
  return {
    job: { apiVersion: 'batch/v1', kind: 'Job', metadata, spec },
    secrets: renameSecrets(secrets).map((secret) => ({
      ...secret,
      metadata: { ...metadata, name: secret.metadata.name },
    })),
    policies: objects
      .filter(isEgressPolicy)
      .map((policy) => ({ ...policy, metadata, spec: { ...specOf(policy), podSelector } })),
  }
}

/** A service whose networks are all internal has one. */
function isEgressPolicy(object: ApiObject): boolean {
  return object.kind === 'NetworkPolicy' && (specOf(object).policyTypes as string[]).includes('Egress')
}

/** Without the service's label, no Service or workload selects the pod. */
function toOneOffLabels(serviceLabels: Labels = {}): Record<string, string> {
  const { [SERVICE_LABEL]: service = '', ...labels } = serviceLabels
  return { ...labels, [ONE_OFF_LABEL]: service }
}

function toOneOffTemplate(workload: ApiObject, { streams }: OneOffSettings): object {
  // In `run db psql -h db`, the name must lead to the service.
  const {
    [OWN_NAMES]: _ownNames,
    [RESTART_POLICY]: _policy,
    [CONFIG_HASH]: _hash,
    ...annotations
  } = podAnnotations(workload)
  const spec = podSpec(workload)
  const { stdin = false, tty = false } = streams ?? {}
  const containers = spec.containers.map(({ ports: _ports, ...container }) => ({
    ...container,
    stdin,
    stdinOnce: stdin,
    tty,
  }))
  return {
    metadata: {
      labels: toOneOffLabels(podLabels(workload)),
      annotations: { ...annotations, ...(streams && { [START_ON_ATTACH]: 'true' }) },
    },
    spec: { ...spec, containers, restartPolicy: 'Never' },
  }
}
