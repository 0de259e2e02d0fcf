/** Selects the package for a host. */
import { join } from 'node:path'
import { type DebianPackage, readPackage } from '../../../lib/os/debian-package.ts'
import { listIfExists } from '../../../lib/os/files.ts'
import packageFile from '../../../package.json' with { type: 'json' }
import type { Host } from './host.ts'

const releaseOf = (version = ''): string => /^[\d.]*/.exec(version)?.[0] ?? ''
export const compareReleases = (one?: string, other?: string): number =>
  releaseOf(one).localeCompare(releaseOf(other), 'en', { numeric: true })

/** The default is this version's packages in a clone's dist/package. */
export async function readPackages(files: readonly string[] | undefined, signal: AbortSignal) {
  const directory = join(import.meta.dirname, 'package')
  const built = (await listIfExists(directory)).filter((name) => name.startsWith(`flotilla_${packageFile.version}_`))
  const paths = files ?? built.map((name) => join(directory, name))
  const packages = await Promise.all(paths.map((path) => readPackage(path, signal)))
  const old = packages.find(({ version }) => compareReleases(version, packageFile.version) < 0)
  if (old) throw new Error(`${old.path} has version ${old.version}: pass a package of ${packageFile.version} or newer`)
  return packages
}

/** Returns undefined if the host needs none. A member is never upgraded, because that requires a rollout. */
export function choosePackage({ arch, version, ca }: Host, packages: readonly DebianPackage[], fleetVersion?: string) {
  const deb = packages.find(({ architecture }) => architecture === arch)
  const wanted = fleetVersion ?? deb?.version ?? packageFile.version
  if (compareReleases(wanted, packageFile.version) < 0)
    throw new Error(`the fleet runs ${wanted}: upgrade it to ${packageFile.version} first, or use "flotilla join"`)
  if (version && (ca || compareReleases(version, wanted) === 0)) return undefined
  if (!deb) throw new Error(`no package for its architecture, ${arch}: pass --package FILE; see "npm run package"`)
  if (compareReleases(deb.version, wanted) !== 0)
    throw new Error(`the fleet runs ${wanted}, not ${deb.version}: pass a package of the fleet's version`)
  if (compareReleases(version, wanted) > 0)
    throw new Error(`it has the newer ${version}: run "apt remove flotilla" on it`)
  return deb
}
