/** Identifies the content that a step's result is valid for. Commits, file times and the checkout's path play no part. */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { repositoryPaths } from '../checks/sources.ts'
import { embeddedNode } from '../support/requirements.ts'
import { createInputFinder, type Files, isTestInput } from './inputs.ts'
import type { Step } from './steps.ts'

export interface Fingerprint {
  /** Changes when the command or any of the inputs does. */
  readonly key: string
  /** The digest of each file that the step reads, by path, and that of the product. */
  readonly inputs: Readonly<Record<string, string>>
}

const PRODUCT = 'the product'
const NODE_TIMEOUT_MS = 60_000

function digest(content: Buffer | string): string {
  return createHash('sha256').update(content).digest('hex').slice(0, 20)
}

function listTree(root: string, directory: string): string[] {
  if (!existsSync(join(root, directory))) return []
  return readdirSync(join(root, directory), { recursive: true, encoding: 'utf8' }).map((name) => join(directory, name))
}

/** Reads the working tree and the build. That includes uncommitted files, and test data that git ignores. */
export async function readFiles(root: string): Promise<Files> {
  const builtScripts = listTree(root, 'dist').filter((path) => path.endsWith('.js'))
  const paths = [...new Set([...(await repositoryPaths(root)), ...listTree(root, 'test'), ...builtScripts])].sort()
  const regularFiles = paths.filter((path) => statSync(join(root, path), { throwIfNoEntry: false })?.isFile())
  return new Map(regularFiles.map((path) => [path, readFileSync(join(root, path))]))
}

/** The product includes its source and manifests beside the build, because tests import, package and apply them. */
export function createFingerprinter(files: Files): (step: Step) => Fingerprint {
  const digests = new Map([...files].map(([path, content]) => [path, digest(content)]))
  const digestsByPath = (paths: readonly string[]): Record<string, string> =>
    Object.fromEntries(paths.map((path) => [path, digests.get(path) ?? 'missing']))
  const nodeVersion = execFileSync(embeddedNode(), ['--version'], { encoding: 'utf8', timeout: NODE_TIMEOUT_MS })
  const combine = (...parts: readonly unknown[]): string => digest(JSON.stringify([nodeVersion, ...parts]))
  const productPaths = [...files.keys()].filter((path) => !isTestInput(path))
  const productDigest = combine(digestsByPath(productPaths))
  const findInputs = createInputFinder(files)

  return ({ entryPoint, command }) => {
    const [script = entryPoint] = command
    const testInputs = digestsByPath(findInputs([script, entryPoint]))
    const inputs = { [PRODUCT]: productDigest, ...testInputs }
    return { key: combine(command, inputs), inputs }
  }
}

/** Identifies the build by the digest of the product. */
export function buildId({ inputs }: Fingerprint): string {
  return inputs[PRODUCT] ?? 'unknown'
}

/** The inputs that were changed, added or removed. */
export function changedInputs(before: Fingerprint, after: Fingerprint): string[] {
  const names = Object.keys({ ...before.inputs, ...after.inputs })
  return names.filter((name) => before.inputs[name] !== after.inputs[name])
}
