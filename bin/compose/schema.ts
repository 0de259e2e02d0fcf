/**
 * The output of `docker compose config`, in which every key has its long form. Objects keep the keys that are not listed
 * here, so that the table in mapping/keys.ts can report them.
 */
import * as z from 'zod'
import type { ComposeCommand } from './program.ts'

/** Versions of Compose differ in whether they print a scalar as a string or a number. */
const Text = z.union([z.string(), z.number(), z.boolean()]).transform(String)
const Numeric = z.coerce.number()
const Words = z.array(Text)
/** Null is a variable without a value. */
const Variables = z.record(z.string(), Text.nullable())
/** A string is octal. */
const FileMode = z.union([z.number(), z.string().transform((text) => Number.parseInt(text.replace('0o', ''), 8))])

const Build = z.looseObject({
  context: z.string().optional(),
  dockerfile: z.string().optional(),
  target: z.string().optional(),
  platforms: Words.optional(),
})

const Dependency = z.looseObject({
  condition: z.enum(['service_started', 'service_healthy', 'service_completed_successfully']),
  restart: z.boolean().optional(),
  required: z.boolean().optional(),
})

const Resources = z.looseObject({ cpus: Numeric.optional(), memory: Numeric.optional() })

const Deploy = z.looseObject({
  mode: z.string().optional(),
  replicas: Numeric.optional(),
  resources: z.looseObject({ limits: Resources.optional(), reservations: Resources.optional() }).optional(),
  restart_policy: z.looseObject({ condition: z.string().optional(), max_attempts: Numeric.optional() }).optional(),
  update_config: z.looseObject({ order: z.string().optional(), parallelism: Numeric.optional() }).optional(),
})

const Device = z.union([z.string(), z.looseObject({ source: z.string(), target: z.string().optional() })])

const FileReference = z.looseObject({
  source: z.string(),
  target: z.string().optional(),
  uid: Text.optional(),
  gid: Text.optional(),
  mode: FileMode.optional(),
})

const HealthCheck = z.looseObject({
  test: Words.optional(),
  disable: z.boolean().optional(),
  interval: Text.optional(),
  timeout: Text.optional(),
  retries: Numeric.optional(),
  start_period: Text.optional(),
  start_interval: Text.optional(),
})

const Hook = z.looseObject({ command: Words.nullish(), working_dir: z.string().optional() })

const Mount = z.looseObject({
  type: z.string(),
  source: z.string().optional(),
  target: z.string(),
  read_only: z.boolean().optional(),
  bind: z.looseObject({ propagation: z.string().optional(), create_host_path: z.boolean().optional() }).optional(),
  volume: z.looseObject({ nocopy: z.boolean().optional(), subpath: z.string().optional() }).optional(),
  tmpfs: z.looseObject({ size: Numeric.optional(), mode: FileMode.optional() }).optional(),
})

const Port = z.looseObject({
  target: Numeric,
  /** A number or a range. Without it, Docker chooses the port. */
  published: Text.optional(),
  host_ip: z.string().optional(),
  protocol: z.string().optional(),
  app_protocol: z.string().optional(),
})

/** Entries of the form `HOST=ADDRESS` or `HOST:ADDRESS`. Early versions print a map. */
const ExtraHosts = z.union([
  z.array(z.string()),
  z.record(z.string(), z.string()).transform((hosts) => Object.entries(hosts).map((entry) => entry.join('='))),
])

const Service = z.looseObject({
  annotations: z.record(z.string(), Text).optional(),
  build: Build.optional(),
  cap_add: Words.optional(),
  cap_drop: Words.optional(),
  command: Words.nullish(),
  configs: z.array(FileReference).optional(),
  container_name: Text.optional(),
  cpu_period: Numeric.optional(),
  cpu_quota: Numeric.optional(),
  cpus: Numeric.optional(),
  depends_on: z.record(z.string(), Dependency).optional(),
  deploy: Deploy.optional(),
  devices: z.array(Device).optional(),
  dns_opt: Words.optional(),
  dns_search: Words.optional(),
  entrypoint: Words.nullish(),
  environment: Variables.optional(),
  expose: Words.optional(),
  extra_hosts: ExtraHosts.optional(),
  group_add: Words.optional(),
  healthcheck: HealthCheck.optional(),
  hostname: Text.optional(),
  image: Text.optional(),
  init: z.boolean().optional(),
  ipc: z.string().optional(),
  labels: z.record(z.string(), Text).optional(),
  links: Words.optional(),
  mem_limit: Numeric.optional(),
  mem_reservation: Numeric.optional(),
  network_mode: z.string().optional(),
  networks: z.record(z.string(), z.looseObject({ aliases: Words.optional() }).nullable()).optional(),
  pid: z.string().nullish(),
  platform: z.string().optional(),
  ports: z.array(Port).optional(),
  post_start: z.array(Hook).optional(),
  pre_stop: z.array(Hook).optional(),
  privileged: z.boolean().optional(),
  profiles: Words.optional(),
  pull_policy: z.string().optional(),
  pull_refresh_after: z.string().optional(),
  read_only: z.boolean().optional(),
  restart: Text.optional(),
  runtime: z.string().optional(),
  scale: Numeric.optional(),
  secrets: z.array(FileReference).optional(),
  security_opt: Words.optional(),
  shm_size: Numeric.optional(),
  stdin_open: z.boolean().optional(),
  stop_grace_period: Text.optional(),
  stop_signal: Text.optional(),
  sysctls: z.record(z.string(), Text).optional(),
  tmpfs: Words.optional(),
  tty: z.boolean().optional(),
  user: Text.optional(),
  volumes: z.array(Mount).optional(),
  volumes_from: Words.optional(),
  working_dir: z.string().optional(),
})

/** Early versions print `external` as an object. */
const External = z.unknown().transform(Boolean).optional()

const Volume = z.looseObject({
  name: Text.optional(),
  external: External,
  driver: z.string().optional(),
  driver_opts: z.record(z.string(), Text).optional(),
})

const Network = z.looseObject({
  name: Text.optional(),
  external: External,
  driver: z.string().optional(),
  internal: z.boolean().optional(),
})

/** A top-level secret or config. */
const FileSource = z.looseObject({
  name: Text.optional(),
  external: External,
  file: z.string().optional(),
  environment: z.string().optional(),
  content: Text.optional(),
})

export const ComposeConfig = z.looseObject({
  name: Text,
  services: z.record(z.string(), Service).default({}),
  volumes: z.record(z.string(), Volume).default({}),
  networks: z.record(z.string(), Network).default({}),
  secrets: z.record(z.string(), FileSource).default({}),
  configs: z.record(z.string(), FileSource).default({}),
})

export type ComposeConfig = z.output<typeof ComposeConfig>
export type ComposeService = z.output<typeof Service>
export type ComposeMount = z.output<typeof Mount>
export type ComposePort = z.output<typeof Port>
export type ComposeHook = z.output<typeof Hook>
export type ComposeNetwork = z.output<typeof Network>
export type ComposeVolume = z.output<typeof Volume>
export type ComposeFileReference = z.output<typeof FileReference>
export type DependencyCondition = z.output<typeof Dependency>['condition']

/** A loaded project. Its strings are literal: the `$$` that Compose prints is `$` again. */
export interface ComposeProject {
  readonly name: string
  /** Absolute. Relative paths start here. */
  readonly directory: string
  /** Absolute paths, including an override file that was found beside the first. */
  readonly files: readonly string[]
  /** The files that variables are read from. Empty for Compose's default. */
  readonly envFiles: readonly string[]
  /** The names of the variables to which those files give a value. Undefined if no such file exists. */
  readonly envFileVariables?: readonly string[] | undefined
  /** The argv prefix that runs Compose on this project. Run it with the user's environment. */
  readonly command: ComposeCommand
  /** Only those of the active profiles. */
  readonly services: ComposeConfig['services']
  readonly volumes: ComposeConfig['volumes']
  readonly networks: ComposeConfig['networks']
  readonly secrets: ComposeConfig['secrets']
  readonly configs: ComposeConfig['configs']
  /** The other top-level keys. */
  readonly otherKeys: Readonly<Record<string, unknown>>
  /** The values of the variables that secrets and configs are read from. */
  readonly variables: ReadonlyMap<string, string>
  /** By service: the words of its entrypoint, command, health check and hooks that may contain a variable's value. */
  readonly substitutedWords: ReadonlyMap<string, ReadonlySet<string>>
  /** The bind mount sources that belong to the project, by absolute path: `./PATH`, `../PATH` or `~/PATH`. */
  readonly relativeSources: ReadonlyMap<string, string>
  /** Variables that are used without a default and are not set. */
  readonly unsetVariables: readonly string[]
  /** The keys that `compose run` has replaced, such as `command` or `environment.NAME`. */
  readonly overriddenKeys?: readonly string[]
  /** Compose's other warnings. */
  readonly warnings: readonly string[]
  /** Information for the user, such as which override file was read. */
  readonly notes: readonly string[]
}

/** The part of a project that can also be derived from the fleet. */
export type ProjectOutline = Pick<ComposeProject, 'name' | 'services'>
