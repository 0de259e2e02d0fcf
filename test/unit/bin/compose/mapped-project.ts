/** Maps projects that are written in the long form that `docker compose config` prints. */
import * as assert from 'uvu/assert'
import { mapProject } from '../../../../bin/compose/mapping/index.ts'
import { EMPTY_FLEET, type FleetFacts, type LocalPath } from '../../../../bin/compose/mapping/input.ts'
import type { MappedProject } from '../../../../bin/compose/mapping/result.ts'
import { ComposeConfig, type ComposeProject } from '../../../../bin/compose/schema.ts'
import type { Json } from '../../../support/api/raw-api.ts'

export const DIRECTORY = '/home/anna/my_shop'

export interface Scenario extends Partial<Pick<ComposeProject, 'variables' | 'substitutedWords' | 'unsetVariables'>> {
  /** Top-level keys besides `services`. */
  readonly definitions?: object
  /** By path within the project. */
  readonly paths?: Readonly<Record<string, LocalPath>>
  readonly fleet?: Partial<FleetFacts>
}

export interface Mapped extends MappedProject {
  find(kind: string, name: string): Json
  names(kind: string): string[]
  workload(service: string): Json
  template(service: string): Json
  container(service: string): Json
  /** The decoded data of a Secret. */
  secret(name: string): Record<string, string>
}

/** Each service gets an image, a restart policy and the default network, unless it has its own. */
export function map(services: Readonly<Record<string, object>>, scenario: Scenario = {}): Mapped {
  const { definitions, paths = {}, fleet, ...loaded } = scenario
  const completed = Object.entries(services).map(([name, service]) => {
    const networks = 'network_mode' in service ? {} : { networks: { default: null } }
    return [name, { image: 'app:1', restart: 'always', ...networks, ...service }]
  })
  const document = {
    name: 'my_shop',
    networks: { default: {} },
    ...definitions,
    services: Object.fromEntries(completed),
  }
  const { name, services: parsed, volumes, networks, secrets, configs, ...otherKeys } = ComposeConfig.parse(document)
  const project: ComposeProject = {
    name,
    services: parsed,
    volumes,
    networks,
    secrets,
    configs,
    otherKeys,
    directory: DIRECTORY,
    files: [`${DIRECTORY}/compose.yaml`],
    envFiles: [],
    command: ['docker-compose'],
    variables: new Map(),
    substitutedWords: new Map(),
    relativeSources: new Map(Object.keys(paths).map((path) => [`${DIRECTORY}/${path}`, `./${path}`])),
    unsetVariables: [],
    warnings: [],
    notes: [],
    ...loaded,
  }
  const localPaths = new Map(Object.entries(paths).map(([path, content]) => [`${DIRECTORY}/${path}`, content]))
  return withLookups(mapProject({ project, localPaths, images: new Map(), fleet: { ...EMPTY_FLEET, ...fleet } }))
}

function withLookups(mapped: MappedProject): Mapped {
  const ofKind = (kind: string) => mapped.objects.filter((object) => object.kind === kind)
  const find = (kind: string, name: string): Json => ofKind(kind).find(({ metadata }) => metadata.name === name)
  const workload = (service: string): Json => mapped.services.find(({ name }) => name === service)?.workload
  return {
    ...mapped,
    find,
    names: (kind) => ofKind(kind).map(({ metadata }) => metadata.name),
    workload,
    template: (service) => workload(service).spec.template,
    container: (service) => workload(service).spec.template.spec.containers[0],
    secret(name) {
      const entries = Object.entries<string>(find('Secret', name).data)
      return Object.fromEntries(entries.map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]))
    },
  }
}

/** Asserts that there is exactly one message for each pattern, in order. */
export function assertMessages(messages: readonly string[], ...patterns: readonly RegExp[]): void {
  assert.is(messages.length, patterns.length, messages.join('\n'))
  for (const [index, pattern] of patterns.entries()) assert.match(messages[index] ?? '', pattern, messages[index])
}
