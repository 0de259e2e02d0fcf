/** The packages of this build and of earlier releases. Each function that builds returns a directory of `buildOnce`. */
import { readdirSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { runProcess } from '../processes/process.ts'
import { nodePath, RELEASE_COMMITS } from '../requirements.ts'
import { buildOnce, digestFiles } from './cache.ts'
import { extractCommit } from './commit-tree.ts'

export type ReleaseVersion = keyof typeof RELEASE_COMMITS

const ROOT = join(import.meta.dirname, '../../..')
const BUILD_TIMEOUT_MS = 300_000
/**
 * The inputs of a package besides the bundle and Node.js. The manual is left out, so that editing a page rebuilds
 * nothing. A test that reads the installed manual must build its own package.
 */
const PACKAGE_INPUTS = [
  'dist/console',
  'dist/files',
  'prebuilds',
  'manifests',
  'bin/scripts',
  'package.json',
  'LICENSE',
]
const BUNDLE_FILE = /\.(?:js|json|txt)$/

/** Optimizes a package for build speed instead of size. */
export const PACKAGE_ENV = { FAST: '1', NODE_LICENSE: join(ROOT, 'LICENSE') }

/** Runs a build script in a directory, with `output` in $OUT. */
export async function runBuild(script: string, cwd: string, output: string): Promise<void> {
  const env = { ...PACKAGE_ENV, OUT: output }
  const { code, stderr } = await runProcess(['bash', '-ec', script], { cwd, env, timeoutMs: BUILD_TIMEOUT_MS })
  if (code !== 0) throw new Error(`"${script}" failed in ${cwd}: ${stderr}`)
}

/** The versions and build options of the Node.js that a package embeds, and of its libraries. */
async function describeEmbeddedNode(): Promise<string> {
  const node = process.env.PACKAGE_NODE || 'node'
  const { code, stdout, stderr } = await runProcess([node, '-p', 'JSON.stringify([process.versions, process.config])'])
  if (code !== 0) throw new Error(`${node} does not run; check PACKAGE_NODE: ${stderr}`)
  return stdout
}

/** A release is built with this checkout's dependencies. */
function listReleaseInputs(version: ReleaseVersion): string[] {
  return [RELEASE_COMMITS[version], digestFiles(ROOT, ['package-lock.json'])]
}

/** The Debian package and the archive of a tree that has been built. */
export async function buildPackage(tree = ROOT): Promise<string> {
  const bundle = readdirSync(join(tree, 'dist'))
    .filter((name) => BUNDLE_FILE.test(name))
    .map((name) => join('dist', name))
  const inputs = [digestFiles(tree, [...bundle, ...PACKAGE_INPUTS]), await describeEmbeddedNode()]
  return buildOnce({ kind: 'package', inputs }, (output) => runBuild('bash bin/scripts/package.sh', tree, output))
}

/** Has the effect of `npm run package` with `target` as its output directory. */
export async function copyPackage(target: string, tree = ROOT): Promise<void> {
  await cp(await buildPackage(tree), target, { recursive: true })
}

/** The Debian package and the archive of an earlier release. */
export async function buildReleasePackage(version: ReleaseVersion): Promise<string> {
  // Release 0.1.0 embeds the executable on the PATH without its libraries, so that must be an official build.
  const setPath = version === '0.1.0' ? `PATH="${dirname(nodePath('20-official'))}:$PATH" ` : ''
  const inputs = [...listReleaseInputs(version), setPath || (await describeEmbeddedNode())]
  return buildOnce({ kind: `package-${version}`, inputs }, async (output) => {
    const tree = await extractCommit(RELEASE_COMMITS[version])
    await runBuild(`${setPath}npm run --silent package`, tree, output)
  })
}

/** The directories `dist`, `manifests` and `prebuilds` of an earlier release. */
export function buildReleaseProgram(version: ReleaseVersion): Promise<string> {
  return buildOnce({ kind: `program-${version}`, inputs: listReleaseInputs(version) }, async (output) => {
    const tree = await extractCommit(RELEASE_COMMITS[version])
    // Release 0.1.0 has the script in another directory.
    await runBuild('bash "$(find bin -name ensure-built.sh)"; cp -a dist manifests prebuilds "$OUT"', tree, output)
  })
}

export function findDebianPackage(directory: string): string {
  const name = readdirSync(directory).find((file) => file.endsWith('.deb'))
  if (name === undefined) throw new Error(`${directory} has no Debian package`)
  return join(directory, name)
}
