/** Applies a cloud-config plan. Each step is idempotent and skipped if the machine already matches. */
import { chmod, lstat, mkdir, readFile, readlink, realpath, rm, symlink } from 'node:fs/promises'
import { hostname } from 'node:os'
import { dirname, join } from 'node:path'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { resolveOwner } from './accounts.ts'
import { writeKeys } from './authorized-keys.ts'
import { inspectHost } from './host.ts'
import type { CommandStep, FileStep, Step } from './plan.ts'
import { fingerprint } from './record.ts'
import { systemctl } from './unit-commands.ts'

export interface Target {
  /** `/`, or an offline root filesystem, in which nothing is started. */
  readonly root: string
  readonly say: (text: string) => Promise<void>
}

interface Applied {
  /** Fingerprints of the written files, by path. */
  readonly files: ReadonlyMap<string, string>
  /** The units whose files changed. */
  readonly changed: ReadonlySet<string>
}

const SYSTEMCTL_TIMEOUT_MS = 60_000
const DIRECTORY_MODE = 0o755

/** Applies all steps but the unit commands. Rejects at the first failing step; earlier steps are not rolled back. */
export async function applySteps(steps: readonly Step[], target: Target): Promise<Applied> {
  const files = new Map<string, string>()
  const changed = new Set<string>()
  let mustReload = false
  for (const step of steps) {
    if (step.do === 'command') continue
    const done = await applyStep(step, target)
    if (step.do === 'file') files.set(step.path, fingerprint(step.content, step.mode))
    if (done === undefined) continue
    await target.say(done)
    if (!('unit' in step) || step.unit === undefined) continue
    changed.add(step.unit)
    mustReload ||= step.do !== 'enable' // enable reloads by itself
  }
  if (mustReload && target.root === '/') await systemctl('daemon-reload')
  return { files, changed }
}

/** Describes the change, or resolves with undefined if there was none. */
function applyStep(step: Exclude<Step, CommandStep>, { root }: Target): Promise<string | undefined> {
  switch (step.do) {
    case 'hostname':
      return setHostname(step.name, root)
    case 'user':
      return ensureUser(step.user, root)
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
  if (root === '/') await runOrThrow('hostnamectl', ['set-hostname', name])
  else await writeDurable(path, `${name}\n`, 0o644)
  return `hostname: ${name}`
}

async function ensureUser(user: Extract<Step, { do: 'user' }>['user'], root: string): Promise<string | undefined> {
  const { name, passwd } = user
  const isNew = inspectHost(root).account(name) === undefined
  if (isNew) await runOrThrow('useradd', [...useraddOptions(user), ...(root === '/' ? [] : ['--prefix', root]), name])
  if (passwd === undefined || (!isNew && (await readPasswordHash(name, root)) === passwd))
    return isNew ? `user ${name}: created` : undefined
  await runOrThrow('chpasswd', ['-e', ...(root === '/' ? [] : ['-R', root])], { input: `${name}:${passwd}\n` })
  return `user ${name}: ${isNew ? 'created' : 'password changed'}`
}

/** Password `*` disables password login but, unlike a locked account, allows SSH keys. */
function useraddOptions(user: Extract<Step, { do: 'user' }>['user']): string[] {
  const hasOwnGroup = !user.no_user_group && user.primary_group === undefined
  // useradd rejects a group that it has yet to create.
  const groups = (user.groups ?? []).filter((group) => !hasOwnGroup || group !== user.name)
  const named = (option: string, value: string | undefined) => (value === undefined ? [] : [option, value])
  return [
    ...['--password', '*', '--shell', user.shell ?? '/bin/bash'],
    ...named('--comment', user.gecos),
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

async function writeFile({ path, content, mode, owner = 'root' }: FileStep, root: string): Promise<string | undefined> {
  const { uid, gid } = resolveOwner(owner, inspectHost(root))
  const file = await prepareFilePath(path, root)
  const present = await lstat(file).catch(() => undefined)
  if (present?.isDirectory()) throw new Error(`${path} is a directory on this machine: use another path`)
  const isSame = present?.isFile() && (present.mode & 0o7777) === mode && present.uid === uid && present.gid === gid
  if (isSame && (await readFile(file)).equals(content)) return undefined
  await writeDurable(file, content, mode, { uid, gid })
  return `${path}: written`
}

/** Creates missing parent directories and resolves their symlinks, which must stay inside `root`. */
async function prepareFilePath(path: string, root: string): Promise<string> {
  const file = join(root, path)
  const parts = dirname(path)
    .split('/')
    .filter((part) => part !== '')
  let directory = root
  for (const part of parts) {
    directory = join(directory, part)
    const isNew = await mkdir(directory, { mode: DIRECTORY_MODE }).then(
      () => true,
      (error: NodeJS.ErrnoException) => {
        if (error.code !== 'EEXIST') throw error
        return false
      },
    )
    if (isNew) await chmod(directory, DIRECTORY_MODE) // the umask may have cleared bits
  }
  const [real, realRoot] = [await realpath(directory), await realpath(root)]
  if (realRoot !== '/' && real !== realRoot && !real.startsWith(`${realRoot}/`))
    throw new Error(`${path} resolves outside ${root} through a symlink: fix the link`)
  return join(real, file.slice(dirname(file).length))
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

async function enable(
  { unit, runtime }: { readonly unit: string; readonly runtime: boolean },
  root: string,
): Promise<string | undefined> {
  const where = root === '/' ? [] : ['--root', root]
  const { stdout } = await run('systemctl', [...where, 'is-enabled', unit])
  const isSo = runtime ? /^enabled/ : /^enabled$/m
  if (isSo.test(stdout) || /^(static|indirect|generated|alias)/.test(stdout)) return undefined
  await runOrThrow('systemctl', [...where, 'enable', ...(runtime ? ['--runtime'] : []), unit], {
    timeoutMs: SYSTEMCTL_TIMEOUT_MS,
  })
  return `${unit}: enabled`
}
