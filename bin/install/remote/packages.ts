/** Selects the package for a host. */
import { join } from 'node:path'
import { type DebianPackage, readPackage } from '../../../lib/os/debian-package.ts'
import { listIfExists } from '../../../lib/os/files.ts'
import packageFile from '../../../package.json' with { type: 'json' }
import type { Host } from './host.ts'

const OWN_VERSION = packageFile.version
/** An upgrade requires healthy servers, so their repair cannot wait for one. */
const OLDEST_REPAIRABLE_VERSION = '0.4.0'

/** Negative if `a` is older. Ignores suffixes such as a Debian revision. */
export function compareReleases(a: string, b: string): number {
  return withoutSuffix(a).localeCompare(withoutSuffix(b), 'en', { numeric: true })
}

function withoutSuffix(version: string): string {
  return /^[\d.]*/.exec(version)?.[0] ?? ''
}

/** Reads `files`, or else the built packages. Rejects if one is older than this program. */
export async function readPackages(
  files: readonly string[] | undefined,
  signal: AbortSignal,
): Promise<DebianPackage[]> {
  const paths = files ?? (await listBuiltPackages())
  const packages = await Promise.all(paths.map((path) => readPackage(path, signal)))
  const old = packages.find(({ version }) => compareReleases(version, OWN_VERSION) < 0)
  if (old) throw new Error(`${old.path} has version ${old.version}: pass a package of ${OWN_VERSION} or newer`)
  return packages
}

/** This version's packages in a clone's dist/package, next to the bundle. */
async function listBuiltPackages(): Promise<string[]> {
  const directory = join(import.meta.dirname, 'package')
  const names = await listIfExists(directory)
  return names.filter((name) => name.startsWith(`flotilla_${OWN_VERSION}_`)).map((name) => join(directory, name))
}

/** Returns undefined if the host needs no package. Throws if it cannot get the fleet's version. */
export function choosePackage(
  host: Host,
  packages: readonly DebianPackage[],
  fleetVersion?: string,
  { isRepair = false } = {},
): DebianPackage | undefined {
  const { architecture, version: installed } = host
  const deb = packages.find((candidate) => candidate.architecture === architecture)
  const wanted = fleetVersion ?? deb?.version ?? OWN_VERSION
  const oldestSupported = isRepair ? OLDEST_REPAIRABLE_VERSION : OWN_VERSION
  if (compareReleases(wanted, oldestSupported) < 0)
    throw new Error(`the fleet runs ${wanted}: upgrade it to ${OWN_VERSION} first, or use "flotilla join"`)

  // A member is never upgraded here, because that requires a rollout.
  const isMember = host.ca !== undefined
  if (installed && isMember) return undefined
  if (installed && compareReleases(installed, wanted) === 0) return findRebuild(host, packages)

  if (deb === undefined)
    throw new Error(`no package for its architecture, ${architecture}: pass --package FILE; see "npm run package"`)
  if (compareReleases(deb.version, wanted) !== 0)
    throw new Error(`the fleet runs ${wanted}, not ${deb.version}: pass a package of the fleet's version`)
  if (installed && compareReleases(installed, wanted) > 0)
    throw new Error(`it has the newer ${installed}: run "apt remove flotilla" on it`)
  return deb
}

/** The package that has the host's version, but other files. */
export function findRebuild(host: Host, packages: readonly DebianPackage[]): DebianPackage | undefined {
  const deb = packages.find(({ architecture }) => architecture === host.architecture)
  return deb?.version === host.version && deb?.build !== host.build ? deb : undefined
}
