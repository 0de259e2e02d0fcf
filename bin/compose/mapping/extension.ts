/** The key `x-flotilla` of a service, volume or network, which Compose ignores. Pure. */
import * as z from 'zod'
import { recordAt } from '../../../crds/kind/record.ts'
import type { ComposeNetwork, ComposeService, ComposeVolume } from '../schema.ts'
import type { Reporter } from './findings.ts'

export const EXTENSION = 'x-flotilla'

/** Interpolation produces strings, and Compose does not know the types of these keys. */
const Flag = z.union([z.boolean(), z.stringbool()], 'must be true or false')

const ServiceExtension = z.strictObject({
  host: z.union([z.string(), z.array(z.string()).min(1)], 'must be a host name or a list of them').optional(),
  port: z.coerce.number('must be a port number').int().min(1).max(65_535).optional(),
  path: z.string().startsWith('/', 'must start with "/"').optional(),
  tls: Flag.optional(),
  tls_secret: z.string().min(1).optional(),
  machine: z.string().min(1).optional(),
})
export type ServiceExtension = z.output<typeof ServiceExtension>

const SIZE_RULE = 'must be a size such as 50Gi'
const VolumeExtension = z.strictObject({
  size: z
    .string(SIZE_RULE)
    .regex(/^[1-9]\d*[MGT]i?$/, SIZE_RULE)
    .optional(),
})
export type VolumeExtension = z.output<typeof VolumeExtension>

const PROJECTS_RULE = 'must be a list of project names'
const NetworkExtension = z.strictObject({
  projects: z.array(z.string(PROJECTS_RULE).regex(/^[a-z\d][\w-]*$/i, PROJECTS_RULE), PROJECTS_RULE).optional(),
})
export type NetworkExtension = z.output<typeof NetworkExtension>

export function readNetworkExtension(network: ComposeNetwork, report: Reporter): NetworkExtension {
  return readExtension(NetworkExtension, network[EXTENSION], report) ?? {}
}

/** Undefined also for an invalid list, which `readNetworkExtension` refuses. */
export function listNetworkProjects(network: ComposeNetwork): readonly string[] | undefined {
  return NetworkExtension.safeParse(network[EXTENSION]).data?.projects
}

export function readServiceExtension(service: ComposeService, report: Reporter): ServiceExtension {
  return readExtension(ServiceExtension, service[EXTENSION], report) ?? {}
}

export function readVolumeExtension(volume: ComposeVolume, report: Reporter): VolumeExtension {
  return readExtension(VolumeExtension, volume[EXTENSION], report) ?? {}
}

/** Does not validate the value. */
export function hasExtensionKey(service: ComposeService, key: keyof ServiceExtension): boolean {
  return recordAt(service, EXTENSION)?.[key] !== undefined
}

function readExtension<Schema extends z.ZodObject>(
  schema: Schema,
  value: unknown,
  report: Reporter,
): z.output<Schema> | undefined {
  const { data, error } = schema.safeParse(value ?? {})
  const knownKeys = Object.keys(schema.shape).join(', ')
  for (const issue of error?.issues ?? []) {
    if (issue.code === 'unrecognized_keys')
      for (const key of issue.keys) report.refuse(`${EXTENSION}.${key}`, `unknown key; use ${knownKeys}`)
    else if (issue.path.length === 0) report.refuse(EXTENSION, `must be a map with some of the keys ${knownKeys}`)
    else report.refuse([EXTENSION, ...issue.path].join('.'), issue.message)
  }
  return data
}
