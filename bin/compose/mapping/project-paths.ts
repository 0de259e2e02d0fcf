/** Decides whether a mounted path of the project is uploaded or becomes a claim. Pure. */
import { basename, dirname, relative } from 'node:path'
import { isWithin, namespaceName, toObjectName } from '../../../lib/domain/compose/names.ts'
import type { Reporter } from './findings.ts'
import type { LocalFile, LocalPath, MappingInput } from './input.ts'
import { listMounts, type MountWithOwner } from './mounts.ts'
import { hasOnlyPlaceholders } from './placeholders.ts'
import { quoteForShell } from './process.ts'

export type ProjectPathPlan =
  | { readonly type: 'claim'; readonly claimName: string; readonly root: string }
  | { readonly type: 'upload'; readonly isDirectory: boolean; readonly files: readonly LocalFile[] }

/** Docker would create a directory in the place of such a file, which is never what the user wants. */
const FILE_NAME =
  /(?:\.(?:conf|cfg|cnf|ini|env|json|ya?ml|toml|xml|properties|txt|html|js|py|php|rb|sh|sql|pem|crt|key|sqlite3?|template)|^Caddyfile)$/
/** Where images keep their state, such as /var/lib/mysql. */
const DATA_TARGET = /^\/var\/lib\/[^/]+$|\/(?:data|db|database|storage|uploads)$/

/** Undefined if the mount is refused. All mounts of a path get the same plan. */
export function planProjectPath(
  input: MappingInput,
  mount: MountWithOwner,
  report: Reporter,
): ProjectPathPlan | undefined {
  const { source: path = '' } = mount
  const content = input.localPaths.get(path) ?? { type: 'absent' }
  const shown = displayPath(input, path)
  const refuse = (message: string): undefined => void report.refuse('volumes', `${shown} ${message}`)
  const mounts = Object.keys(input.project.services).flatMap((name) => listMounts(input.project, name))
  const writers = mounts.filter((other) => other.source === path && !other.read_only)
  const root = findClaimRoot(input, path)
  const claim = { type: 'claim', claimName: pathClaimName(input, root), root } as const
  const hasClaim = input.fleet.claims.get(claim.claimName)?.isBound === true

  if (content.type === 'absent' && !hasClaim && expectsFile(mount))
    return refuse(`does not exist; create it, or remove the mount at ${mount.target}`)
  if (!('files' in content || 'problem' in content)) return claim
  if (hasClaim && isPlaceholder(input, path)) return claim

  const isDirectory = content.type === 'unusable' ? content.isDirectory : content.type === 'directory'
  const problem = findProblem(content, writers)
  if (hasClaim && isDirectory && (problem !== undefined || writers.length > 0)) {
    report.warn('volumes', `the files in ${shown} are not used: the service mounts pvc/${claim.claimName} in its place`)
    return claim
  }
  if (content.type === 'unusable' || problem !== undefined)
    return refuse(`${problem}; ${describeRemedy(input, path, isDirectory)}`)
  if (!mount.read_only) {
    const remedy = isDirectory ? `make it a volume with "${importCommand(input, path)}"` : 'move it into a volume'
    report.warn(
      'volumes',
      `${shown} is uploaded, so the container cannot write to it; if it only reads, mark it ":ro". Otherwise it cannot work until you ${remedy}`,
    )
  }
  return { type: 'upload', isDirectory, files: content.files }
}

/** The mounted paths that are absent, empty or placeholders, by the claim that takes the place of each. */
export function findVacantPaths(input: MappingInput): Map<string, string> {
  const paths = [...input.project.relativeSources.keys()].filter(
    (path) => isVacant(input, path) || isPlaceholder(input, path),
  )
  return new Map(paths.map((path) => [pathClaimName(input, path), displayPath(input, path)]))
}

function isVacant({ localPaths }: MappingInput, path: string): boolean {
  const type = localPaths.get(path)?.type
  return type === 'absent' || type === 'empty'
}

function isPlaceholder({ localPaths }: MappingInput, path: string): boolean {
  const content = localPaths.get(path)
  return content?.type === 'directory' && hasOnlyPlaceholders(content.files)
}

function expectsFile({ source = '', target, bind }: MountWithOwner): boolean {
  return bind?.create_host_path === false || FILE_NAME.test(basename(source)) || FILE_NAME.test(basename(target))
}

/** Why the content cannot be a read-only copy. An empty claim in its place would look like data loss. */
function findProblem(content: LocalPath, writers: readonly MountWithOwner[]): string | undefined {
  if (content.type === 'unusable') return content.problem
  if (!('files' in content) || writers.length === 0) return undefined
  if (content.databaseFile !== undefined) return `holds a database (${content.databaseFile})`
  const writer = content.type === 'directory' ? writers.find(({ target }) => DATA_TARGET.test(target)) : undefined
  return writer && `holds data that is written at ${writer.target} (if it is not, mark the mount ":ro")`
}

function describeRemedy(input: MappingInput, path: string, isDirectory: boolean): string {
  if (!isDirectory) return 'put it into a directory of its own and mount that, or copy it into the image'
  if (isWithin(input.project.directory, path)) return 'copy the files into the image with "build", and remove the mount'
  const command = importCommand(input, path)
  return `run "docker compose stop", copy it to the fleet with "${command}" (as a user who can read it), and apply again`
}

function importCommand(input: MappingInput, path: string): string {
  const namespace = namespaceName(input.project.name)
  return `flotilla volume import pvc/${pathClaimName(input, path)} -n ${namespace} --from ${quoteForShell(path)}`
}

/**
 * Mounts of `./data` and `./data/logs` must see the same files, so the outermost directory is the claim. A claim that
 * exists takes precedence: a new mount of its parent must not hide its data.
 */
function findClaimRoot(input: MappingInput, path: string): string {
  const candidates = [path]
  for (let parent = dirname(path); parent !== candidates.at(-1); parent = dirname(parent)) candidates.push(parent)
  const mayBeClaim = candidates.filter((candidate) => !isWithin(input.project.directory, candidate))
  const existing = mayBeClaim.find((candidate) => input.fleet.claims.get(pathClaimName(input, candidate))?.isBound)
  return existing ?? mayBeClaim.findLast((candidate) => isVacant(input, candidate)) ?? path
}

/** The name does not depend on where the project is checked out. The prefix keeps `./data` apart from a volume `data`. */
function pathClaimName(input: MappingInput, path: string): string {
  return toObjectName(`dir-${displayPath(input, path).replaceAll('../', 'parent/').replace(/^~/, 'home')}`)
}

/** As the file would spell it. */
export function displayPath({ project }: MappingInput, path: string): string {
  const written = project.relativeSources.get(path)
  if (written?.startsWith('~')) return written
  const relativePath = relative(project.directory, path)
  return relativePath.split('/')[0] === '..' ? relativePath : `./${relativePath}`
}
