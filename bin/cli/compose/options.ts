/** The flags of `apply` and `delete` that only concern Compose projects. */
import type { Session } from '../client/session.ts'
import { type ComposeProject, loadProject } from './project.ts'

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
  readonly volumes?: boolean
}

/** Loads the project that the command line selects, and prints which further files were read. */
export async function loadSelectedProject(
  { out, signal }: Session,
  files: readonly string[],
  { namespace, profile, envFile, projectDirectory, expandsDefaultFile }: ComposeOptions,
): Promise<ComposeProject> {
  const project = await loadProject(
    { files, projectName: namespace, profiles: profile, envFiles: envFile, projectDirectory, expandsDefaultFile },
    signal,
  )
  for (const note of project.notes) out.note(note)
  return project
}
