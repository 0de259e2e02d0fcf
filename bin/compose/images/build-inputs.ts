/** Identifies everything that Docker's legacy builder reads for a service, without reading the context's files. */
import { createHash, hash } from 'node:crypto'
import { lstatSync, readdirSync, realpathSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { isAbsolute, join, resolve } from 'node:path'
import { readTextIfExists } from '../../../lib/os/files.ts'
import type { ComposeProject, ComposeService } from '../project.ts'
import { inspectImage } from './docker.ts'

export interface BuildInputs {
  readonly digest: string
  /** The images that the Dockerfile builds on or copies from. */
  readonly baseIds: readonly string[]
}

interface Instruction {
  readonly keyword: string
  readonly flags: readonly string[]
  readonly operands: readonly string[]
}

/** Other keys, such as `pull`, `no_cache` and `tags`, give a build further inputs or effects. */
const PLAIN_KEYS = new Set(['context', 'dockerfile', 'args', 'target', 'labels', 'network', 'extra_hosts', 'shm_size'])
const BUILDER_VARIABLES = ['DOCKER_BUILDKIT', 'DOCKER_DEFAULT_PLATFORM']
/** Bounds the time for a large tree that `.dockerignore` excludes with a wildcard. */
const MAX_ENTRIES = 50_000
/** Two writes within this time may get the same timestamp. Some file systems store only seconds. */
const TICK_MS = 20
const COARSE_TICK_MS = 2_000

/** Undefined if only the builder can tell whether the result would change. Rejects if an input cannot be read. */
export async function readBuildInputs(
  { envFileVariables = [] }: ComposeProject,
  { build = {}, platform }: ComposeService,
  signal: AbortSignal,
): Promise<BuildInputs | undefined> {
  const { context = '', dockerfile = 'Dockerfile' } = build
  const isPlain = isAbsolute(context) && Object.keys(build).every((key) => PLAIN_KEYS.has(key))
  if (!isPlain || BUILDER_VARIABLES.some((name) => envFileVariables.includes(name))) return undefined

  const instructions = await readFile(resolve(context, dockerfile), 'utf8')
  const baseNames = listBaseImages(instructions)
  if (baseNames === undefined) return undefined
  const bases = await Promise.all(baseNames.map((name) => inspectImage(name, signal)))
  // The builder pulls a missing image.
  if (!bases.every((base) => base !== undefined)) return undefined
  const triggers = bases.flatMap((base) => base.Config?.OnBuild ?? [])
  if (triggers.length > 0) return undefined

  const files = await hashContext(context, Date.now())
  if (files === undefined) return undefined
  const baseIds = bases.map(({ Id }) => Id)
  const variables = BUILDER_VARIABLES.map((name) => process.env[name])
  return {
    digest: hash('sha256', JSON.stringify([build, platform, variables, instructions, baseIds, files])),
    baseIds,
  }
}

function parseInstructions(dockerfile: string): Instruction[] {
  const lines = dockerfile.split('\n').map((line) => line.trimEnd())
  const code = lines.filter((line) => line !== '' && !line.trimStart().startsWith('#'))
  const joined = code.join('\n').replaceAll('\\\n', '')
  return joined.split('\n').map((line) => {
    const [first = '', ...words] = line.trim().split(/\s+/)
    const flags = words.filter((word) => word.startsWith('--'))
    return { keyword: first.toUpperCase(), flags, operands: words.filter((word) => !word.startsWith('--')) }
  })
}

function hasUnknownInput({ keyword, flags, operands }: Instruction): boolean {
  const mayDownload = keyword === 'ADD' && operands.some((operand) => /[:$\\]/.test(operand))
  return mayDownload || keyword === 'ONBUILD' || flags.some((flag) => flag.startsWith('--mount='))
}

/** Undefined if the Dockerfile may download or mount something, computes a name, or sets its escape character. */
export function listBaseImages(dockerfile: string): string[] | undefined {
  const instructions = parseInstructions(dockerfile)
  if (/#\s*escape\s*=/i.test(dockerfile) || instructions.some(hasUnknownInput)) return undefined
  const names = new Set<string>()
  const stages = new Set(['scratch'])
  for (const { keyword, flags, operands } of instructions) {
    if (keyword === 'FROM') {
      const [base = '', , stage] = operands
      if (!stages.has(base.toLowerCase())) names.add(base)
      if (stage !== undefined) stages.add(stage.toLowerCase())
    } else if (keyword === 'COPY') {
      const source = flags.find((flag) => flag.startsWith('--from='))?.slice('--from='.length)
      if (source !== undefined && !stages.has(source.toLowerCase()) && !/^\d+$/.test(source)) names.add(source)
    }
  }
  return [...names].every((name) => /^[\w./:@-]+$/.test(name)) ? [...names] : undefined
}

/**
 * Hashes the metadata that Git's index relies on. It includes the ctime, which `cp -p` and `touch` cannot set back.
 * Undefined if there are too many files, or if one is so new that another write might not show.
 */
export async function hashContext(context: string, nowMs: number): Promise<string | undefined> {
  const root = realpathSync(context)
  const rules = (await readTextIfExists(join(root, '.dockerignore'))) ?? ''
  const ignored = new Set(listIgnoredPaths(rules).map((path) => resolve(join(root, path))))
  const digest = createHash('sha256').update(rules)
  const paths = [root]
  for (const path of paths) {
    const stats = lstatSync(path)
    const { ino, mode, size, mtimeMs, ctimeMs } = stats
    const tickMs = ctimeMs % 1_000 === 0 ? COARSE_TICK_MS : TICK_MS
    if (nowMs - ctimeMs < tickMs || paths.length > MAX_ENTRIES) return undefined
    digest.update(JSON.stringify([path, ino, mode, size, mtimeMs, ctimeMs]))
    if (!stats.isDirectory()) continue
    for (const name of readdirSync(path).sort()) {
      const child = join(path, name)
      if (!ignored.has(child)) paths.push(child)
    }
  }
  return digest.digest('hex')
}

/** Takes only the literal rules that no exception follows. Hashing an ignored file can only cause a needless build. */
function listIgnoredPaths(dockerignore: string): string[] {
  const rules = dockerignore.split('\n').map((line) => line.trim())
  const lastException = rules.findLastIndex((rule) => rule.startsWith('!'))
  return rules.slice(lastException + 1).filter((rule) => /^[\w./-]+$/.test(rule) && !rule.includes('..'))
}
