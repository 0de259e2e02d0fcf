/** Inspects the users, groups, units and addresses of the target machine or root filesystem. */
// biome-ignore lint/style/noRestrictedImports: validation is synchronous
import { spawnSync } from 'node:child_process'
import { accessSync, constants, existsSync, lstatSync, readFileSync, readlinkSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { toolEnv } from '../../lib/os/command.ts'
import { findExternalAddress } from '../../lib/os/external-address.ts'
import { readTextOrEmpty } from '../../lib/os/files.ts'
import { isCompatUnitText } from '../compat-units/generator.ts'
import type { Account } from './accounts.ts'
import type { Entry, Host } from './check.ts'
import { type Addresses, PLACEHOLDERS } from './placeholders.ts'
import { type HostState, SUDOERS, variableOf } from './plan.ts'
import { templateOf, UNIT_DIRECTORIES } from './unit-files.ts'

/** The groups that grant administrative access, where they exist. */
const ADMIN_GROUPS = ['sudo', 'wheel', 'docker', 'systemd-journal']

type KnownHost = Host & Pick<HostState, 'environment' | 'coreGroups'>

/** Accounts are read on each lookup, since applying the plan adds users. `fromPlatform` overrides detected addresses. */
export function inspectHost(root: string, fromPlatform: Addresses = {}): KnownHost {
  const lines = (file: string): string[][] =>
    readTextOrEmpty(join(root, file))
      .split('\n')
      .map((line) => line.split(':'))
  const account = (user: string): Account | undefined => {
    const found = lines('etc/passwd').find(([name, , uid]) => user !== '' && (name === user || uid === user))
    if (found === undefined) return undefined
    const [name = '', , uid, gid, gecos = '', home, shell = ''] = found
    const groups = lines('etc/group').flatMap(([group = '', , id, members = '']) =>
      id === gid || members.split(',').includes(name) ? [group] : [],
    )
    return { uid: Number(uid), gid: Number(gid), home: home || '/', shell, gecos, groups }
  }
  const gidOf = (group: string): number | undefined => {
    const found = lines('etc/group').find(([name, , gid]) => group !== '' && (name === group || gid === group))
    return found && Number(found[2])
  }
  const isCoreUnmanaged = account('core') !== undefined && !existsSync(join(root, SUDOERS))
  const environment = readTextOrEmpty(join(root, 'etc/environment'))
  return {
    account,
    gidOf,
    environment,
    coreGroups: isCoreUnmanaged ? undefined : ADMIN_GROUPS.filter((group) => gidOf(group) !== undefined),
    addresses: addressesOf(environment, root === '/' ? findExternalAddress() : undefined, fromPlatform),
    hasGroup: (name) => gidOf(name) !== undefined,
    entry: (path) => entryAt(join(root, path)),
    hasDirectory: (path) => statSync(join(root, path), { throwIfNoEntry: false })?.isDirectory() ?? false,
    hasInterface: (name) => root !== '/' || existsSync(join('/sys/class/net', name)),
    isReadOnly: (path) => isReadOnly(dirname(join(root, path))),
    isValidSudoers,
    hasUnit: (name) =>
      [name, templateOf(name)].some((file) => {
        const path = UNIT_DIRECTORIES.map((directory) => join(root, directory, file)).find(existsSync)
        return path !== undefined && !isCompatUnitText(readTextOrEmpty(path))
      }),
  }
}

function isReadOnly(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK)
    return false
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    return code === 'ENOENT' ? isReadOnly(dirname(directory)) : code === 'EROFS'
  }
}

const VISUDO_TIMEOUT_MS = 30_000

function isValidSudoers(input: string): boolean | undefined {
  const { status } = spawnSync('visudo', ['-cqf', '-'], { input, env: toolEnv, timeout: VISUDO_TIMEOUT_MS })
  return status === null ? undefined : status === 0
}

function entryAt(path: string): Entry | undefined {
  const stats = lstatSync(path, { throwIfNoEntry: false })
  if (stats === undefined) return undefined
  const is = stats.isSymbolicLink() ? 'link' : stats.isDirectory() ? 'directory' : 'file'
  const target = is === 'link' ? readlinkSync(path) : undefined
  // Reading a device or a pipe could block.
  const read = () => (stats.isFile() ? readFileSync(path) : Buffer.alloc(0))
  return { is, mode: stats.mode & 0o7777, uid: stats.uid, gid: stats.gid, inode: stats.ino, target, read }
}

/** /etc/environment takes precedence over the detected address of the outbound interface. */
export function addressesOf(environment: string, outside: string | undefined, fromPlatform: Addresses = {}): Addresses {
  const found = PLACEHOLDERS.flatMap((name) => {
    const assignment = new RegExp(`^[ \\t]*(?:export[ \\t]+)?${variableOf(name)}=["']?([^"'\\s]+)`, 'm').exec(
      environment,
    )?.[1]
    const isSameFamily = outside !== undefined && name.endsWith(outside.includes(':') ? 'ipv6' : 'ipv4')
    const address = assignment ?? fromPlatform[name] ?? (isSameFamily ? outside : undefined)
    return address === undefined ? [] : [[name, address] as const]
  })
  return Object.fromEntries(found)
}
