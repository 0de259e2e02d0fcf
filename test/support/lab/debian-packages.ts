/**
 * Debian packages that tests run without installing them on the host: downloaded with a private apt configuration, unpacked
 * into node_modules/.cache, and laid over /usr in a mount namespace. Delete a cache directory to download it again.
 */
import { execFileSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join, resolve } from 'node:path'
import { rerunUnder } from '../processes/rerun.ts'
import { requirement } from '../requirements.ts'

const CACHE = resolve(import.meta.dirname, '../../../node_modules/.cache')
const KEYRING = '/usr/share/keyrings/debian-archive-keyring.gpg'
const IN_OVERLAY = 'FLOTILLA_TEST_IN_OVERLAY'

export interface Packages {
  /** Name of the cache directory. */
  readonly name: string
  /** Default: the host's release, with the dependencies that the host lacks. Another suite comes without dependencies. */
  readonly suite?: string
  /** With an architecture, the packages come with all their dependencies. */
  readonly architecture?: string
  readonly packages: readonly string[]
  /** Symbolic links that the packages' installation scripts would create: targets by path. */
  readonly links?: Readonly<Record<string, string>>
}

/** sid's runc needs a newer C library than Debian 12 has, so the host's is used. */
export const NEWEST_DOCKER: Packages = { name: 'docker-sid', suite: 'sid', packages: ['docker.io', 'containerd'] }
const POLICY = 'org.fedoraproject.FirewallD1'
export const FIREWALLS: Packages = {
  name: 'firewalls',
  packages: ['ufw', 'firewalld'],
  links: { [`usr/share/polkit-1/actions/${POLICY}.policy`]: `${POLICY}.server.policy.choice` },
}

export const rootOf = ({ name }: Packages): string => join(CACHE, name)

function output(file: string, args: readonly string[], cwd?: string): string {
  return execFileSync(file, args, { cwd, encoding: 'utf8', stdio: 'pipe', timeout: 300_000 })
}

/** The Debian mirror that the host's apt uses. */
function mirror(): string {
  const [uri] = output('apt-get', ['indextargets', '--format', '$(REPO_URI)', 'Label: Debian']).split('\n')
  if (!uri) throw new Error('apt has no package list of a Debian mirror; run "apt-get update"')
  return uri
}

function download({ suite, architecture, packages }: Packages, dir: string): string[] {
  const release = suite ?? /^VERSION_CODENAME=(\w+)/m.exec(readFileSync('/etc/os-release', 'utf8'))?.[1]
  const archives = join(dir, 'archives')
  for (const directory of [archives, join(dir, 'lists')]) mkdirSync(join(directory, 'partial'), { recursive: true })
  writeFileSync(join(dir, 'sources.list'), `deb [signed-by=${KEYRING}] ${mirror()} ${release} main\n`)
  const options = [
    `Dir::Etc::SourceList=${dir}/sources.list`,
    'Dir::Etc::SourceParts=-',
    `Dir::State::Lists=${dir}/lists`,
    `Dir::Cache=${dir}`,
    'Acquire::Languages=none',
    'Debug::NoLocking=1',
    ...(architecture ? [`APT::Architecture=${architecture}`, 'Dir::State::status=/dev/null'] : []),
  ].flatMap((option) => ['-o', option])
  output('apt-get', [...options, 'update'])
  const install = ['install', '--download-only', '--reinstall', '--no-install-recommends', '--yes']
  const verb = suite && !architecture ? ['download'] : install
  output('apt-get', [...options, ...verb, ...packages], archives)
  return readdirSync(archives).flatMap((name) => (name.endsWith('.deb') ? [join(archives, name)] : []))
}

/** Downloads and unpacks the packages into `rootOf(packages)`, unless they are cached. */
export function unpack(packages: Packages): void {
  if (existsSync(rootOf(packages))) return
  mkdirSync(CACHE, { recursive: true })
  const dir = mkdtempSync(`${rootOf(packages)}-`)
  try {
    const root = join(dir, 'root')
    for (const file of download(packages, dir)) output('dpkg', ['-x', file, root])
    for (const merged of ['bin', 'sbin', 'lib'].filter((name) => existsSync(join(root, name))))
      output('cp', ['-a', join(root, merged), join(root, 'usr')])
    for (const [path, target] of Object.entries(packages.links ?? {})) symlinkSync(target, join(root, path))
    // Another test may have unpacked the same packages meanwhile.
    if (!existsSync(rootOf(packages))) renameSync(root, rootOf(packages))
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
}

/**
 * For a test file to call first: it continues in a mount namespace whose /usr, and so that of every lab machine, has the
 * packages. Without root the file continues as it is, and its suite states what it needs.
 */
export function overlayPackages(...all: readonly Packages[]): void {
  if (process.env[IN_OVERLAY] || requirement('lab')) return
  for (const packages of all) unpack(packages)
  const layers = [...all.map((packages) => join(rootOf(packages), 'usr')), '/usr'].join(':')
  const script = 'mount -t overlay -o "ro,lowerdir=$0" overlay /usr && exec "$@"'
  rerunUnder(['unshare', '--mount', '--', 'sh', '-c', script, layers], IN_OVERLAY)
}
