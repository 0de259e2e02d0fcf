/** Reads the local files of a Compose project, and maps it to objects. */
import { readLocalPaths } from './local-files.ts'
import { mapProject } from './mapping/index.ts'
import { EMPTY_FLEET, type FleetFacts } from './mapping/input.ts'
import type { MappedProject } from './mapping/result.ts'
import type { ComposeProject } from './schema.ts'

export type { MappedProject, MappedService, ServiceDependency } from './mapping/result.ts'

export interface TranslateOptions {
  /** By service: the reference that replaces its `image`. */
  readonly images?: ReadonlyMap<string, string> | undefined
  /** From `readFleetFacts`. Defaults to a fleet without claims or certificates. */
  readonly fleet?: FleetFacts | undefined
}

/** Reports problems of the project as refusals instead of rejecting, so that the user sees all of them at once. */
export async function translateProject(
  project: ComposeProject,
  { images = new Map(), fleet = EMPTY_FLEET }: TranslateOptions = {},
): Promise<MappedProject> {
  return mapProject({ project, localPaths: await readLocalPaths(project), images, fleet })
}
