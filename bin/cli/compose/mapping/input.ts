/** Everything that the mapping depends on, so that it can be a pure function. */
import type { Routing } from '../../ingress/objects.ts'
import type { ComposeProject } from '../schema.ts'

export interface LocalFile {
  /** Relative to its directory; empty for a file that is mounted by itself. */
  readonly path: string
  readonly content: Buffer
  readonly mode: number
  readonly ownerId: number
}

/** What a path on the user's host contains. */
export type LocalPath =
  | { readonly type: 'absent' | 'empty' }
  | {
      readonly type: 'file' | 'directory'
      readonly files: readonly LocalFile[]
      /** A file that belongs to a database. */
      readonly databaseFile: string | undefined
    }
  /** `problem` completes a sentence about the path, such as "is larger than 1 MiB". */
  | { readonly type: 'unusable'; readonly isDirectory: boolean; readonly problem: string }

export interface FleetFacts {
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
