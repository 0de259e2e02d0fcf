/** Decides whether the files of `apply` and `delete` are manifests or a Compose project, and loads the code for them. */
import { dirname, resolve } from 'node:path'
import type { Manifest, ManifestError } from '../../lib/domain/manifests/manifest-text.ts'
import { type ApplyCommandOptions, apply, checkOptions, NEEDS_WAIT } from '../../lib/domain/operations/apply/apply.ts'
import type { Session } from '../cli/client/session.ts'
import type { DeleteOptions } from '../cli/objects/delete.ts'
import { ComposeFileError, readManifests, STANDARD_INPUT } from '../cli/objects/manifests.ts'
import type { ComposeOptions } from '../compose/options.ts'

type Item = Manifest | ManifestError

export async function applyFiles(session: Session, options: ApplyCommandOptions & ComposeOptions): Promise<number> {
  checkOptions(options)
  const items = await readManifests(options.filename, { recursive: options.recursive, stdin: session.io.stdin })
  const composeFiles = selectComposeFiles(options.filename, items)
  if (composeFiles) {
    const { applyProject } = await import('../compose/apply.ts')
    await applyProject(session, composeFiles, { ...options, expandsDefaultFile: true })
    return 0
  }

  if (items.length === 0) throw new Error('no objects to apply')
  if (items.some(isManifest)) refuseComposeOptions(options)
  if (options.atomic || options.wait) {
    await (await import('../cli/objects/apply-and-wait.ts')).deployManifests(session, items, options)
    return 0
  }
  if (options.timeout !== undefined && items.some(isManifest)) throw new Error(NEEDS_WAIT)
  return await apply(session, items, options)
}

export async function deleteSelected(
  session: Session,
  words: readonly string[],
  options: DeleteOptions & ComposeOptions,
): Promise<void> {
  const { filename, recursive } = options
  const items = filename && (await readManifests(filename, { recursive, stdin: session.io.stdin }))
  const composeFiles = filename && items && selectComposeFiles(filename, items)
  if (composeFiles) {
    if (words.length > 0 || options.selector !== undefined)
      throw new Error('a Compose project is deleted as a whole; omit the names and -l, or omit -f')
    return await (await import('../compose/delete.ts')).deleteProject(session, composeFiles, {
      ...options,
      expandsDefaultFile: true,
    })
  }
  if (items === undefined || items.some(isManifest)) refuseComposeOptions(options)
  return await (await import('../cli/objects/delete.ts')).deleteObjects(session, words, items, options)
}

/**
 * Returns the paths of the Compose project that the arguments name, or undefined if they name manifests. A directory is
 * a project only if it has no manifests. Throws if the arguments mix both. Pure.
 */
export function selectComposeFiles(paths: readonly string[], items: readonly Item[]): string[] | undefined {
  const composeFiles = items.filter(isComposeFile).map(({ source }) => source)
  if (composeFiles.includes(STANDARD_INPUT))
    throw new Error(
      'a Compose file cannot be read from standard input, because .env and relative paths depend on its directory; pass its path to -f',
    )
  const named = composeFiles.find((file) => paths.includes(file))
  const manifest = items.find(isManifest)
  if (named !== undefined && manifest !== undefined)
    throw new Error(`${named} is a Compose file and ${manifest.source} is a manifest; use one command for each`)
  // An override file need not look like a Compose file, so Compose judges the others.
  if (named !== undefined) return [...paths]
  const [directory, ...others] = paths
  if (manifest !== undefined || directory === undefined || others.length > 0) return undefined
  return composeFiles.some((file) => resolve(dirname(file)) === resolve(directory)) ? [directory] : undefined
}

function isManifest(item: Item): item is Manifest {
  return 'object' in item
}

function isComposeFile(item: Item): boolean {
  return 'error' in item && item.error instanceof ComposeFileError
}

function refuseComposeOptions(options: ComposeOptions): void {
  const { profile, envFile, pull, build, removeOrphans, allowDetach, volumes } = options
  const given = [
    profile && '--profile',
    envFile && '--env-file',
    pull && '--pull',
    build === false && '--no-build',
    removeOrphans && '--remove-orphans',
    allowDetach && '--allow-detach',
    volumes && '--volumes',
  ].find(Boolean)
  if (given) throw new Error(`${given} only works with a Compose file, as in -f compose.yaml`)
}
