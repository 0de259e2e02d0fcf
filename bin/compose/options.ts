/** The flags of `apply` and `delete` that only concern Compose projects. */

import type { Session } from '../cli/client/session.ts'
import { type ComposeProject, loadProject } from './project.ts'
import { createReporter } from './report.ts'

export interface ComposeOptions {
  /** The project's name. */
  readonly namespace?: string
  readonly projectDirectory?: string | undefined
  /** Set by `apply` and `delete`, for which `-f compose.yaml` means the files that `docker compose up` reads. */
  readonly expandsDefaultFile?: boolean
  readonly profile?: readonly string[]
  readonly envFile?: readonly string[]
  /** False with `--no-build`. */
  readonly build?: boolean
  readonly removeOrphans?: boolean
  /** The services that may start without the data that they had. */
  readonly allowDetach?: readonly string[] | undefined
  readonly volumes?: boolean
  /** Limits the command to these services. Empty means all. */
  readonly services?: readonly string[] | undefined
  /** Leaves out the dependencies of `services`. */
  readonly noDeps?: boolean | undefined
  /** Replaces the containers of `services` even if they are unchanged. */
  readonly forceRecreate?: boolean | undefined
  /** Keeps the configuration of the services that are deployed. */
  readonly noRecreate?: boolean | undefined
  /** By service, the number of containers, which overrides the file's. */
  readonly scale?: ReadonlyMap<string, number> | undefined
  /** Overrides `pull_policy`. */
  readonly pull?: 'always' | 'missing' | 'never' | undefined
  /** Starts the services that have exited again, as `docker compose up` does. */
  readonly rerunsTasks?: boolean | undefined
  /** Takes the messages that announce success, for a caller that still has to wait before it prints them. */
  readonly deferSuccess?: (message: string) => void
}

/** Loads the project that the command line selects, and prints which further files were read. */
export async function loadSelectedProject(
  session: Session,
  files: readonly string[],
  { namespace, profile, envFile, projectDirectory, expandsDefaultFile, services }: ComposeOptions,
): Promise<ComposeProject> {
  const project = await loadProject(
    {
      files,
      projectName: namespace,
      profiles: profile,
      envFiles: envFile,
      projectDirectory,
      expandsDefaultFile,
      services,
    },
    session.signal,
  )
  const report = createReporter(session)
  for (const note of project.notes) report.note(note)
  return project
}
