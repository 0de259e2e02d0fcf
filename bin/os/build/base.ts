/** Installs the Debian packages of an image. The result is cached as an archive until one of them has a new version. */
import { createHash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, rm, stat, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import type { CommandContext } from '../../cli/client/session.ts'
import { step } from '../../cli/terminal/progress.ts'
import { DEBIAN_KEYRING, runAsRoot, runTool, type ToolContext, ToolError } from '../tools.ts'
import type { ImageConfig } from './config.ts'
import { KERNEL_PACKAGE, kernelOptions } from './kernel.ts'

const SUITE = 'trixie'
const DEFAULT_MIRROR = 'http://deb.debian.org/debian'
const KEPT_ARCHIVES = 4

const PACKAGES = [
  'systemd-sysv systemd-resolved systemd-timesyncd systemd-repart udev dbus libpam-systemd libnss-myhostname kmod',
  'apparmor openssh-server sudo curl ca-certificates procps less e2fsprogs dosfstools zstd libstdc++6 netbase tzdata',
  'iproute2 nftables conntrack haproxy nfs-common rsync attr docker.io docker-cli etcd-server etcd-client kubectl',
  'rauc rauc-service grub-common grub-pc-bin grub-efi-amd64-bin',
  'restic openssh-client',
  'wireguard-tools wireguard-go',
  'nano iputils-ping qemu-guest-agent',
].flatMap((line) => line.split(' '))

const UNUSED_PATHS = ['/usr/share/doc/*', '/usr/share/info/*', '/usr/share/locale/*', '/usr/share/man/*']

/** mmdebstrap passes the root directory of the new system as $1. */
const INSTALL_OPTIONS = [
  '--dpkgopt=force-unsafe-io',
  ...UNUSED_PATHS.map((pattern) => `--dpkgopt=path-exclude=${pattern}`),
  '--dpkgopt=path-include=/usr/share/doc/*/copyright',
  '--skip=download/empty,essential/unlink',
  '--setup-hook=mkdir -p "$1/var/cache/apt/archives" && cp -al "$DEBS/." "$1/var/cache/apt/archives"',
  // These groups own programs in /usr, so their IDs must be the same in every release.
  '--essential-hook=printf "messagebus:x:900:\\n_ssh:x:901:\\n" >>"$1/etc/group"',
  '--customize-hook=APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get autoclean && rm -f "$DEBS"/*.deb && mv "$1"/var/cache/apt/archives/*.deb "$DEBS"',
]

export interface BaseOptions {
  readonly cache: string
  readonly mirror?: string | undefined
  readonly securityMirror?: string | undefined
  /** Uses the cached packages without checking for newer ones. */
  readonly offline?: boolean | undefined
}

/** Creates `tree`, which must be on the file system of the cache, in a directory that holds only temporary files. */
export async function installPackages(
  tree: string,
  config: Pick<ImageConfig, 'kernel' | 'packages'>,
  options: BaseOptions,
  context: CommandContext,
): Promise<void> {
  const packages = [...new Set([KERNEL_PACKAGE, ...PACKAGES, ...config.packages])].toSorted()
  const installOptions = [...INSTALL_OPTIONS, ...kernelOptions(config.kernel)]
  const prefix = `base-${digest([...packages, ...installOptions])}-`
  const unpack = async (archive: string) => {
    await mkdir(tree)
    await utimes(archive, new Date(), new Date())
    await step(context, 'unpacking the cached packages', () => runAsRoot([...tar(tree), '-xpf', archive], context))
  }
  if (options.offline) {
    const newest = (await archivesIn(options.cache)).find((archive) => archive.includes(`/${prefix}`))
    if (newest === undefined) throw new Error('these packages are not in the cache: build once without --offline')
    return unpack(newest)
  }
  const log = join(options.cache, 'mmdebstrap.log')
  const sources = await aptSources(options, context)
  const mmdebstrap = (flags: readonly string[]) =>
    bootstrap({ tree, packages, sources, log, flags, ...options }, context)
  const plan = await step(context, 'checking for package updates', () => mmdebstrap(['--simulate']))
  const versions = [...plan.matchAll(/^Inst (\S+) \((\S+)/gm)].map(([, name, version]) => `${name}=${version}`)
  if (versions.length === 0) throw new Error(`mmdebstrap listed no packages; see ${log}`)
  const archive = join(options.cache, `${prefix}${digest(versions.toSorted())}.tar`)
  await runAsRoot(['rm', '-rf', tree], context)
  if (existsSync(archive)) return unpack(archive)
  const install = async () => {
    await mmdebstrap(installOptions)
    await runAsRoot([...tar(tree), '--exclude=./dev/*', '-cf', `${tree}.tar`, '.'], context)
    await runTool(['sync', `${tree}.tar`], context)
    await rename(`${tree}.tar`, archive)
  }
  await step(context, `installing ${new Set(versions).size} Debian packages`, install, () => lastActivity(log))
  for (const old of (await archivesIn(options.cache)).slice(KEPT_ARCHIVES)) await rm(old)
}

const tar = (tree: string) => ['tar', '-C', tree, '--numeric-owner', '--xattrs', '--xattrs-include=security.capability']

const digest = (lines: readonly string[]) => createHash('sha256').update(lines.join('\n')).digest('hex').slice(0, 16)

/** The most recently used first. */
async function archivesIn(cache: string): Promise<string[]> {
  const paths = (await readdir(cache)).filter((name) => name.startsWith('base-')).map((name) => join(cache, name))
  const used = await Promise.all(paths.map(async (path) => ({ path, atMs: (await stat(path)).mtimeMs })))
  return used.toSorted((a, b) => b.atMs - a.atMs).map(({ path }) => path)
}

/** Defaults to the Debian mirrors that this host's apt uses. */
async function aptSources({ mirror, securityMirror }: BaseOptions, context: ToolContext): Promise<string[]> {
  const ofHost = async (label: string) => {
    const query = ['apt-get', 'indextargets', '--format', '$(REPO_URI)', `Label: ${label}`]
    return (await runTool(query, context).catch(() => '')).split('\n').find((uri) => /^https?:/.test(uri))
  }
  const main = (mirror ?? (await ofHost('Debian')) ?? DEFAULT_MIRROR).replace(/\/$/, '')
  const security =
    securityMirror ??
    (mirror === undefined ? ((await ofHost('Debian-Security')) ?? `${DEFAULT_MIRROR}-security`) : `${main}-security`)
  return [`${main} ${SUITE}`, `${main} ${SUITE}-updates`, `${security} ${SUITE}-security`].map(
    (source) => `deb [signed-by=${DEBIAN_KEYRING}] ${source} main non-free-firmware`,
  )
}

interface Bootstrap {
  readonly tree: string
  readonly cache: string
  readonly log: string
  readonly packages: readonly string[]
  readonly sources: readonly string[]
  readonly flags: readonly string[]
}

/** Resolves with the log. */
async function bootstrap({ tree, cache, log, packages, sources, flags }: Bootstrap, context: ToolContext) {
  const debs = join(cache, 'debs')
  await mkdir(debs, { recursive: true })
  await rm(log, { force: true })
  const fixed = ['--mode=root', '--variant=minbase', '--format=directory', '--verbose', `--logfile=${log}`]
  // The cache is usually in a home directory, which apt's download user cannot enter.
  const apt = ['--aptopt=APT::Sandbox::User "root"', '--aptopt=Acquire::http::Timeout "30"']
  const command = ['mmdebstrap', ...fixed, ...apt, `--include=${packages.join(',')}`, ...flags, SUITE, tree, ...sources]
  try {
    await runAsRoot(command, context, { env: { DEBS: debs, TMPDIR: join(tree, '..') } })
  } catch (error) {
    if (!(error instanceof ToolError)) throw error
    throw explainFailure(`${await readFile(log, 'utf8').catch(() => '')}\n${error.output}`, log)
  }
  return readFile(log, 'utf8')
}

/** Turns the log of a failed mmdebstrap into an error that names the cause. */
export function explainFailure(output: string, log: string): Error {
  const unknown = [...output.matchAll(/^E: (?:Unable to locate package (\S+)|Package '(\S+)' has no installation)/gm)]
  if (unknown.length > 0) {
    const names = new Set(unknown.map(([, missing, virtual]) => missing ?? virtual))
    return new Error(`Debian 13 has no package named ${[...names].join(', ')}; correct "packages" in the configuration`)
  }
  const fetch = /^[EW]: ((?:Failed to fetch|The repository) .*)/m.exec(output)?.[1]
  if (fetch !== undefined && !output.includes('No space left'))
    return new Error(
      `cannot download from the Debian mirror: ${fetch}\ncheck the network, or pass --mirror or --offline`,
    )
  const errors = output.split('\n').filter((line) => /^(?:E: |dpkg: error)|No space left| Depends: /.test(line))
  return new ToolError('installing the packages', `${errors.join('\n') || output}\nsee ${log}`)
}

function lastActivity(log: string): string | undefined {
  const lines = existsSync(log) ? readFileSync(log, 'utf8').split('\n') : []
  const last = lines.findLast((line) => /^(?:Get:|Unpacking |Setting up )/.test(line))
  return last?.startsWith('Get:') ? 'downloading' : last?.split(' (')[0]?.toLowerCase()
}
