/** Finds the etcd binary and decides whether its version may run. */
import { accessSync, constants } from 'node:fs'
import { delimiter, resolve } from 'node:path'
import { run } from '../../lib/os/command.ts'

/** ETCD_* variables would override the flags, and a proxy would intercept traffic between members. */
export function environment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^ETCD|^FLOTILLA_|_proxy$/i.test(name)))
}

/** Resolves a path, or a name in $PATH. Throws if there is no such executable. */
export function findEtcdBinary(binary = 'etcd'): string {
  const found = binary.includes('/') ? [resolve(binary)].find(isExecutable) : findInPath(binary)
  if (found !== undefined) return found
  throw new Error(
    `${binary} not found: install etcd 3.4 or newer (Debian: apt-get install etcd-server), or name one with --etcd-binary`,
  )
}

const VERSION_TIMEOUT_MS = 30_000

const VERSION = /^etcd Version: ((\d+)\.(\d+)\S*)/m

/** Returns the version. Throws unless `binary` is a supported etcd. Call it before the binary gets any data. */
export async function checkEtcd(binary: string, wantsDiscovery: boolean): Promise<string> {
  const options = { timeoutMs: VERSION_TIMEOUT_MS, env: environment(), cwd: '.', truncateOutput: true }
  const output = await run(binary, ['--version'], options).then(
    ({ stdout, stderr }) => stdout + stderr,
    () => '', // reported below as not being etcd
  )
  const problem = checkEtcdVersion(output, wantsDiscovery)
  if (problem !== undefined) throw new Error(`${binary} ${problem}`)
  return VERSION.exec(output)?.[1] ?? ''
}

/** Returns the problem with this `etcd --version` output, if any. */
export function checkEtcdVersion(output: string, wantsDiscovery: boolean): string | undefined {
  const [, version, major, minor] = VERSION.exec(output) ?? []
  const [first = ''] = output.trim().split('\n')
  if (version === undefined)
    return `is not etcd (--version printed "${first.slice(0, 100)}"): name one with --etcd-binary`
  const release = Number(major) * 1_000 + Number(minor)
  if (release < 3_004)
    return `is etcd ${version}, which is too old: install 3.4 or newer, or name one with --etcd-binary`
  if (release >= 4_000) return `is etcd ${version}, which is too new: install a 3.x, or name one with --etcd-binary`
  if (wantsDiscovery && release >= 3_007)
    return `is etcd ${version}, which no longer supports --discovery: start the first server with --cluster-init and the others with --join, or name an etcd up to 3.6 with --etcd-binary`
  return undefined
}

/** Orders 3.x versions. `3.5` equals `3.5.0`. */
export function compareVersions(one: string, other: string): number {
  return minorOf(one) - minorOf(other) || patchOf(one) - patchOf(other)
}

export const minorOf = (version: string): number => Number(version.split('.')[1])
const patchOf = (version: string): number => Number.parseInt(version.split('.')[2] ?? '0', 10)

/** Earlier releases can leave membership records behind that 3.6 rejects. From etcd's upgrade guide. */
const OLDEST_BEFORE_3_6 = '3.5.32'

/**
 * Returns why etcd `version` cannot run in a cluster whose oldest member has version `cluster`, and what to install
 * instead. The patch level of `cluster` is checked only if it has one.
 */
export function checkVersionStep(cluster: string, version: string): string | undefined {
  const [from, to] = [minorOf(cluster), minorOf(version)]
  if (to < from) return `etcd cannot be downgraded, so install etcd 3.${from}`
  if (to > from + 1) return `etcd cannot skip a minor version, so first run etcd 3.${from + 1} on every server`
  if (to === 6 && cluster.startsWith('3.5.') && compareVersions(cluster, OLDEST_BEFORE_3_6) < 0)
    return `the step to 3.6 is unsafe from that release, so first run etcd ${OLDEST_BEFORE_3_6} or a later 3.5 on every server`
  return undefined
}

export function findInPath(name: string): string | undefined {
  const directories = [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin', '/usr/bin', '/usr/local/bin']
  return directories.map((directory) => resolve(directory, name)).find(isExecutable)
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return true
  } catch {
    return false // missing or not executable
  }
}
