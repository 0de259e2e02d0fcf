/** Applies a cloud-config plan. Each step is idempotent and skipped if the machine already matches. */
import { readFile, readlink, rm, symlink } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { syncDirectory, writeDurable } from '../../lib/os/durable-file.ts'
import { unappliedKeys } from './accounts.ts'
import { appendToFile, ensureDirectory, ensureLink, prepareFilePath, writeFile } from './filesystem.ts'
import type { History } from './history.ts'
import { inspectHost } from './host.ts'
import type { CommandStep, KeysStep, Step } from './plan.ts'
import { fingerprint, sha256Of } from './record.ts'
import type { GroupStep, MembershipStep, PasswordStep } from './schema.ts'
import { systemctl } from './unit-commands.ts'

export interface Target {
  /** `/`, or an offline root filesystem, in which nothing is started. */
  readonly root: string
  readonly print: (text: string) => Promise<void>
  readonly history: History
  /** Identifies the machine to its platform. */
  readonly instanceID?: string | undefined
}

interface Applied {
  /** Fingerprints of the written files, by path. */
  readonly files: ReadonlyMap<string, string>
  /** The units whose files changed. */
  readonly changed: ReadonlySet<string>
}

const SYSTEMCTL_TIMEOUT_MS = 60_000

/** Applies all steps but the unit commands. Rejects at the first failing step; earlier steps are not rolled back. */
export async function applySteps(steps: readonly Step[], target: Target): Promise<Applied> {
  const files = new Map<string, string>()
  const changed = new Set<string>()
  let mustReload = false
  for (const step of steps) {
    if (step.do === 'command') continue
    const done = await applyStep(step, target)
    if (step.do === 'file' && !step.isShared) files.set(step.path, fingerprint(step.content, step.mode))
    if (done === undefined) continue
    await target.print(done)
    if (!('unit' in step) || step.unit === undefined) continue
    changed.add(step.unit)
    mustReload ||= step.do !== 'enable' // enable reloads by itself
  }
  if (mustReload && target.root === '/') await systemctl('daemon-reload')
  return { files, changed }
}

/** Describes the change, or resolves with undefined if there was none. */
function applyStep(step: Exclude<Step, CommandStep>, target: Target): Promise<string | undefined> {
  const { root } = target
  switch (step.do) {
    case 'hostname':
      return setHostname(step.name, root)
    case 'group':
      return ensureGroup(step, root)
    case 'directory':
      return ensureDirectory(step, root)
    case 'link':
      return ensureLink(step, root)
    case 'disable':
      return disable(step.unit, root)
    case 'user':
      return ensureUser(step.user, root)
    case 'membership':
      return ensureMembership(step, root)
    case 'password':
      return setPasswordOnce(step, target)
    case 'append':
      return appendToFile(step, root)
    case 'keys':
      return writeKeys(step, root)
    case 'file':
      return writeFile(step, root)
    case 'mask':
      return mask(step.path, root)
    case 'unmask':
      return unmask(step.path, root)
    case 'enable':
      return enable(step, root)
  }
}

async function setHostname(name: string, root: string): Promise<string | undefined> {
  const path = join(root, 'etc/hostname')
  const isCurrent = (await readFile(path, 'utf8').catch(() => '')).trim() === name
  if (isCurrent && (root !== '/' || hostname() === name)) return undefined
  if (root === '/') await runOrThrow('hostnamectl', ['set-hostname', name], { timeoutMs: SYSTEMCTL_TIMEOUT_MS })
  else await writeDurable(path, `${name}\n`, 0o644)
  return `hostname: ${name}`
}

const prefixOption = (root: string): string[] => (root === '/' ? [] : ['--prefix', root])
const chrootOption = (root: string): string[] => (root === '/' ? [] : ['--root', root])
const named = (option: string, value: string | undefined) => (value === undefined ? [] : [option, value])

async function ensureGroup({ name, gid, system }: GroupStep, root: string): Promise<string | undefined> {
  if (inspectHost(root).hasGroup(name)) return undefined
  await runOrThrow('groupadd', [...named('--gid', gid), ...(system ? ['--system'] : []), ...prefixOption(root), name])
  return `group ${name}: created`
}

type User = Extract<Step, { do: 'user' }>['user']

async function ensureUser(user: User, root: string): Promise<string | undefined> {
  const { name, passwd } = user
  const host = inspectHost(root)
  const isNew = host.account(name) === undefined
  // useradd refuses to create the user's group if it exists.
  const given = user.primary_group === name ? undefined : user.primary_group
  const primary_group = given ?? (!user.no_user_group && host.hasGroup(name) ? name : undefined)
  if (isNew) await runOrThrow('useradd', [...useraddOptions({ ...user, primary_group }), ...prefixOption(root), name])
  const updates = user.updatesAccount ? unappliedKeys(user, host).flatMap((key) => usermodOption(user, key)) : []
  const isUpdated = !isNew && updates.length > 0
  if (isUpdated) await runOrThrow('usermod', [...updates, ...prefixOption(root), name])
  const hasNewPassword = passwd !== undefined && (isNew || (await readPasswordHash(name, root)) !== passwd)
  if (hasNewPassword) await runOrThrow('chpasswd', ['-e', ...chrootOption(root)], { input: `${name}:${passwd}\n` })
  if (isNew || isUpdated) return `user ${name}: ${isNew ? 'created' : 'changed'}`
  return hasNewPassword ? `user ${name}: password changed` : undefined
}

async function ensureMembership({ user, group }: MembershipStep, root: string): Promise<string | undefined> {
  if (inspectHost(root).account(user)?.groups.includes(group)) return undefined
  await runOrThrow('usermod', ['--append', '--groups', group, ...prefixOption(root), user])
  return `user ${user}: added to the group ${group}`
}

async function setPasswordOnce(step: PasswordStep, { root, history, instanceID }: Target): Promise<string | undefined> {
  const { user, password, isHash, isLocked, isExpired } = step
  const [action, scope] = [`password of ${user}`, sha256Of(JSON.stringify([step, instanceID]))]
  if (history.isDone(action, scope)) return undefined
  // With an explicit method, chpasswd bypasses PAM, which an offline root cannot run.
  const format = isHash ? ['--encrypted'] : ['--crypt-method', 'SHA512']
  if (password !== undefined)
    await runOrThrow('chpasswd', [...format, ...chrootOption(root)], { input: `${user}:${password}\n` })
  const mustLock = isLocked && !/^[!*]/.test((await readPasswordHash(user, root)) ?? '')
  if (mustLock) await runOrThrow('usermod', ['--lock', ...prefixOption(root), user])
  if (isExpired) await runOrThrow('chage', ['--lastday', '0', ...chrootOption(root), user])
  await syncDirectory(join(root, 'etc'))
  await history.markDone(action, scope)
  if (mustLock) return `user ${user}: password locked`
  return password && `user ${user}: password set${isExpired ? ', to be changed at the next login' : ''}`
}

/** Empty for the ID and the home directory, whose change would orphan the user's files. */
function usermodOption({ shell, gecos, primary_group, groups = [] }: User, key: string): string[] {
  const options: Readonly<Record<string, string[]>> = {
    shell: named('--shell', shell),
    gecos: named('--comment', gecos),
    primary_group: named('--gid', primary_group),
    groups: ['--append', '--groups', groups.join(',')],
  }
  return options[key] ?? []
}

/** Password `*` disables password login but, unlike a locked account, allows SSH keys. */
function useraddOptions(user: User): string[] {
  const hasOwnGroup = !user.no_user_group && user.primary_group === undefined
  // useradd rejects a group that it has yet to create.
  const groups = (user.groups ?? []).filter((group) => !hasOwnGroup || group !== user.name)
  return [
    ...named('--uid', user.uid),
    ...['--password', '*', '--shell', user.shell ?? '/bin/bash'],
    ...named('--comment', user.gecos),
    ...named('--expiredate', user.expiredate),
    ...named('--inactive', user.inactive),
    ...named('--home-dir', user.homedir),
    ...named('--gid', user.primary_group),
    ...named('--groups', groups.length > 0 ? groups.join(',') : undefined),
    user.no_create_home ? '--no-create-home' : '--create-home',
    hasOwnGroup ? '--user-group' : '--no-user-group',
    ...(user.system ? ['--system'] : []),
    ...(user.no_log_init ? ['--no-log-init'] : []),
  ]
}

async function readPasswordHash(name: string, root: string): Promise<string | undefined> {
  const shadow = await readFile(join(root, 'etc/shadow'), 'utf8').catch(() => '')
  return shadow
    .split('\n')
    .find((line) => line.startsWith(`${name}:`))
    ?.split(':')[1]
}

const DEV_NULL = '/dev/null'

async function mask(path: string, root: string): Promise<string | undefined> {
  const file = await prepareFilePath(path, root)
  if ((await readlink(file).catch(() => '')) === DEV_NULL) return undefined
  await rm(file, { force: true })
  await symlink(DEV_NULL, file)
  return `${path}: masked`
}

async function unmask(path: string, root: string): Promise<string | undefined> {
  const file = join(root, path)
  if ((await readlink(file).catch(() => '')) !== DEV_NULL) return undefined
  await rm(file, { force: true })
  return `${path}: no longer masked`
}

async function disable(unit: string, root: string): Promise<string | undefined> {
  const where = root === '/' ? [] : ['--root', root]
  if (!/^enabled$/m.test((await run('systemctl', [...where, 'is-enabled', unit])).stdout)) return undefined
  await systemctl(...where, 'disable', unit)
  return `${unit}: disabled`
}

async function enable(
  { unit, runtime }: { readonly unit: string; readonly runtime: boolean },
  root: string,
): Promise<string | undefined> {
  const where = root === '/' ? [] : ['--root', root]
  const { stdout } = await run('systemctl', [...where, 'is-enabled', unit])
  const enabledPattern = runtime ? /^enabled/ : /^enabled$/m
  if (enabledPattern.test(stdout) || /^(static|indirect|generated|alias)/.test(stdout)) return undefined
  await runOrThrow('systemctl', [...where, 'enable', ...(runtime ? ['--runtime'] : []), unit], {
    timeoutMs: SYSTEMCTL_TIMEOUT_MS,
  })
  return `${unit}: enabled`
}

const BEGIN = '# from cloud-config'
const END = '# end of cloud-config'

/**
 * Manages a marked block in a user's authorized_keys, preserving all other lines. Replaces the block, or removes it if
 * there are no keys.
 */
function withKeys(text: string, { keys: given, isAdditive }: KeysStep): string {
  const lines = text === '' ? [] : text.replace(/\n$/, '').split('\n')
  const [from, to] = [lines.indexOf(BEGIN), lines.indexOf(END)]
  const others = from < 0 || to < from ? lines : [...lines.slice(0, from), ...lines.slice(to + 1)]
  const keys = [...new Set([...(isAdditive && from >= 0 && to > from ? lines.slice(from + 1, to) : []), ...given])]
  const own = keys.length === 0 ? [] : [BEGIN, ...keys, END]
  const all = [...others, ...own]
  return all.length === 0 ? '' : `${all.join('\n')}\n`
}

/** Describes the change, or resolves with undefined if there was none. */
async function writeKeys(step: KeysStep, root: string): Promise<string | undefined> {
  const { user, keys } = step
  const account = inspectHost(root).account(user)
  if (account === undefined) throw new Error(`cannot install SSH keys: there is no user ${user} on this machine`)
  const home = join(root, account.home)
  const present = await readFile(join(home, '.ssh/authorized_keys'), 'utf8').catch(() => '')
  const wanted = withKeys(present, step)
  if (present === wanted) return undefined
  // Write as the user who owns the directory, so that a symlink cannot redirect a write by root.
  const identity = ['--reuid', String(account.uid), '--regid', String(account.gid), '--clear-groups']
  await runOrThrow('setpriv', [...identity, 'sh', '-c', WRITE, 'sh', home], { input: wanted })
  return `user ${user}: ${keys.length === 1 ? '1 key' : `${keys.length} keys`} for ssh`
}

const WRITE = `set -e
umask 077
cd "$1"
mkdir -p .ssh
cat > .ssh/authorized_keys.new
mv .ssh/authorized_keys.new .ssh/authorized_keys`
