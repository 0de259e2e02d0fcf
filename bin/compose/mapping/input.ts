/** Everything that the mapping depends on, so that it can be a pure function. */
import type { FileAccess } from '../../../crds/kubernetes/docker-mounts.ts'
import type { Routing } from '../../cli/ingress/objects.ts'
import type { ComposeProject } from '../schema.ts'

export interface LocalEntry {
  /** Relative to the mounted path; empty for that path itself. */
  readonly path: string
  readonly mode: number
  readonly ownerId: number
  readonly groupId: number
  /** False if it was given another owner or group than the Compose file has. */
  readonly hasCheckoutOwner: boolean
}

export interface LocalFile extends LocalEntry {
  readonly content: Buffer
}

/** What a path on the user's host contains. */
export type LocalPath =
  | { readonly type: 'absent' | 'empty' }
  | {
      readonly type: 'file' | 'directory'
      readonly files: readonly LocalFile[]
      readonly directories?: readonly LocalEntry[]
      /** A file that belongs to a database. */
      readonly databaseFile: string | undefined
    }
  /** `problem` completes a sentence about the path, such as "is larger than 1 MiB". */
  | { readonly type: 'unusable'; readonly isDirectory: boolean; readonly problem: string }

export interface ContainerFacts {
  /** Whether all agents provide Docker's init, tmpfs mounts and file owners. */
  readonly hasDockerContainers: boolean
  /** By machine: the patterns of the unsafe sysctls that its agent allows. */
  readonly allowedSysctls: ReadonlyMap<string, readonly string[]>
  /** The Pod Security level that the namespace enforces. */
  readonly securityLevel: string
  /** The uploaded files and directories, by workload name and path in the container. */
  readonly deployedFiles: ReadonlyMap<string, ReadonlyMap<string, FileAccess>>
}

export interface FleetFacts extends ContainerFacts {
  /** The claims in the project's namespace. One that is not bound has never held data. */
  readonly claims: ReadonlyMap<string, { readonly isBound: boolean }>
  /** Read only if a service has a host name. */
  readonly routing: Routing
  /** Read only if a service mounts a path of its machine. */
  readonly machines: FleetMachines | undefined
  /** Whether all agents take the arguments of probes and hooks from a Secret. */
  readonly expandsSecretArguments: boolean
  /** Whether the server and all agents know the annotation `RESTART_POLICY`. */
  readonly honorsRestartPolicies: boolean
}

export interface FleetMachines {
  readonly names: readonly string[]
  /** The machine for a service that has not run yet. */
  readonly preferred: string | undefined
  /** The machine that each workload is kept on, or runs on, by workload name. */
  readonly byWorkload: ReadonlyMap<string, string>
  /** The machine on which the project has used each absolute path. */
  readonly byPath: ReadonlyMap<string, string>
  /** The machine that stores each claim's data, by claim name. */
  readonly byClaim: ReadonlyMap<string, string>
}

export const EMPTY_FLEET: FleetFacts = {
  hasDockerContainers: true,
  allowedSysctls: new Map(),
  securityLevel: 'privileged',
  deployedFiles: new Map(),
  claims: new Map(),
  routing: { ingresses: [], classes: [] },
  machines: undefined,
  expandsSecretArguments: true,
  honorsRestartPolicies: true,
}

export interface MappingInput {
  readonly project: ComposeProject
  /** By absolute path: the relative bind mounts, and the files of secrets and configs. */
  readonly localPaths: ReadonlyMap<string, LocalPath>
  /** By service: the reference that replaces its `image`. */
  readonly images: ReadonlyMap<string, string>
  readonly fleet: FleetFacts
}
