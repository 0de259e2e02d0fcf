/** Checks a cloud-config across fields and against its target machine. */
import { findIgnoredSettings } from '../../crds/unit/ignored-settings.ts'
import { type Account, CORE, groupOnHost, needsCore, unappliedKeys } from './accounts.ts'
import { decodeContent } from './content.ts'
import { ignoredParts, isReplaced } from './daemon-units.ts'
import type { Findings } from './findings.ts'
import { HOSTS, hasLocalhost } from './hosts-file.ts'
import { permissionsWarning } from './permissions.ts'
import type { Addresses } from './placeholders.ts'
import { isNetworkFile, type Provisioning, type Unit, type User } from './schema.ts'
import type { SourceScalar } from './tree.ts'
import { templateOf, unitDefinedBy } from './unit-files.ts'
import { isId } from './values.ts'

/** What the host has at a path, without following a symlink. */
export interface Entry {
  readonly is: 'file' | 'directory' | 'link'
  readonly mode: number
  readonly uid: number
  readonly gid: number
  readonly inode: number
  readonly target: string | undefined
  readonly read: () => Buffer
}

export interface Host {
  readonly addresses: Addresses
  /** By name or number. */
  readonly account: (user: string) => Account | undefined
  readonly hasGroup: (name: string) => boolean
  /** Stand-ins do not count. */
  readonly hasUnit: (name: string) => boolean
  readonly gidOf: (group: string) => number | undefined
  readonly entry: (path: string) => Entry | undefined
  readonly hasDirectory: (path: string) => boolean
  readonly hasInterface: (name: string) => boolean
  /** Whether a file at this path would be on a read-only file system. */
  readonly isReadOnly?: (path: string) => boolean
  /** Undefined if the host cannot check it. */
  readonly isValidSudoers?: (text: string) => boolean | undefined
}

export interface CheckContext {
  /** The text offset of a value, or of its parent if the value is missing. */
  readonly offsetOf: (...path: readonly PropertyKey[]) => number
  readonly findings: Findings
  /** Undefined skips the checks against the machine. */
  readonly host?: Host | undefined
  /** Returns the reason if a `discovery` URL cannot be used to join. */
  readonly validateDiscovery?: ((url: string) => string | undefined) | undefined
}

export function checkConfig(config: Provisioning, checking: CheckContext): void {
  checkUsers(config, checking)
  checkFiles(config, checking)
  checkUnits(config, checking)
}

/** The users that the file creates, each with a group of the same name. */
const declaredUsers = (config: Provisioning): ReadonlySet<string | undefined> =>
  new Set([...(config.users ?? []).map(({ name }) => name), ...(needsCore(config) ? [CORE] : [])])

function checkUsers(config: Provisioning, checking: CheckContext): void {
  const { offsetOf, findings } = checking
  const declared = new Set([...declaredUsers(config), ...(config.groups ?? []).map(({ name }) => name)])
  for (const [at, user] of (config.users ?? []).entries()) {
    const { name, no_create_home, ssh_authorized_keys: keys } = user
    if (name === undefined) findings.error(offsetOf('users', at), 'this user has no name: add name')
    if (no_create_home && keys)
      findings.error(
        offsetOf('users', at, 'ssh_authorized_keys'),
        'keys are stored in the home directory: remove no_create_home',
      )
    checkUserOnHost(user, declared, (...path) => offsetOf('users', at, ...path), checking)
  }
}

function checkUserOnHost(
  user: User,
  declared: ReadonlySet<string | undefined>,
  place: OffsetLookup,
  { findings, host }: CheckContext,
): void {
  if (!host) return
  const { name, groups = [], primary_group } = user
  const exists = (group: string) => host.hasGroup(group) || (group !== name && declared.has(group))
  for (const [index, group] of groups.entries()) {
    const [at, used] = [place('groups', index), groupOnHost(group, exists)]
    if (group === name) continue // useradd creates this group
    if (used === undefined) findings.warn(at, `this host has no group ${group}, so it is skipped`)
    else if (used !== group) findings.warn(at, `this host has no group ${group}, so ${used} is used`)
    else if (!exists(group)) findings.error(at, missingAccountMessage('group', group))
  }
  if (primary_group !== undefined && primary_group !== name && !exists(primary_group))
    findings.error(place('primary_group'), missingAccountMessage('group', primary_group))
  if (user.uid !== undefined && host.account(user.uid) && !host.account(name ?? ''))
    findings.error(place('uid'), `another user on this host has the ID ${user.uid}: choose a different one`)
  const isIgnored = (key: string) => !user.updatesAccount || key === 'uid' || key === 'homedir'
  for (const key of unappliedKeys(user, host).filter(isIgnored))
    findings.warn(place(key), `the user ${name} already exists, so ${key} is ignored: run usermod`)
}

const missingAccountMessage = (what: 'group' | 'user', name: string): string =>
  `there is no such ${what} on this host: ${what === 'user' ? `add ${name} under users, or use an existing one` : `replace ${name} with an existing one`}`

function checkFiles(config: Provisioning, checking: CheckContext): void {
  const { offsetOf, findings } = checking
  for (const [at, { path, content, encoding, permissions, owner, append }] of (config.write_files ?? []).entries()) {
    const place = (key: string) => offsetOf('write_files', at, key)
    if (path === undefined) findings.error(offsetOf('write_files', at), 'this file has no path: add path')
    if (path !== undefined && checking.host?.hasDirectory(path))
      findings.error(place('path'), `${path} is a directory on this host: write the name of a file`)
    const modeWarning = permissions && permissionsWarning(permissions)
    if (modeWarning) findings.warn(place('permissions'), modeWarning)
    try {
      const bytes = decodeContent(content, encoding)
      const hostsWarning = path === HOSTS && !append && hostsFileWarning(config, bytes)
      if (hostsWarning) findings.warn(place('path'), hostsWarning)
    } catch (error) {
      findings.error(place('content'), (error as Error).message)
    }
    if (owner !== undefined) checkOwner(config, owner, place('owner'), checking)
  }
}

function hostsFileWarning({ manage_etc_hosts: mode }: Provisioning, content: Buffer): string | undefined {
  if (mode === 'localhost') return 'manage_etc_hosts replaces this file: remove one of the two'
  return hasLocalhost(content) ? undefined : 'localhost would stop resolving, so it is added: write 127.0.0.1 localhost'
}

export function checkOwner(config: Provisioning, owner: string, at: number, { findings, host }: CheckContext): void {
  if (!host) return
  const [user = '', group = ''] = owner.split(':')
  const isGiven = (name: string) =>
    name === '' || name === CORE || isId(name) || config.users?.some((each) => each.name === name)
  if (!isGiven(user) && !host.account(user)) findings.error(at, missingAccountMessage('user', user))
  if (!isGiven(group) && !host.hasGroup(group) && !config.groups?.some(({ name }) => name === group))
    findings.error(at, missingAccountMessage('group', group))
}

/** Returns a test for whether a unit will exist once the files are written. Without a host, every unit does. */
export function unitLookup(config: Provisioning, host: Host | undefined): (name: string) => boolean {
  const { coreos: { units = [] } = {}, write_files = [], links = [] } = config
  const defined = new Set([
    ...units.flatMap(({ name, content }) => (content ? [name] : [])),
    ...[...write_files, ...links].map(({ path = '' }) => unitDefinedBy(path)),
  ])
  return (name) => !host || defined.has(name) || defined.has(templateOf(name)) || host.hasUnit(name)
}

function checkUnits(config: Provisioning, checking: CheckContext): void {
  const { findings, host } = checking
  const exists = unitLookup(config, host)
  for (const [at, unit] of (config.coreos?.units ?? []).entries()) {
    const place = (...path: readonly PropertyKey[]) => checking.offsetOf('coreos', 'units', at, ...path)
    const { name } = unit
    if (name === undefined) findings.error(place(), 'this unit has no name: add name')
    else if (!isReplaced(config, name)) checkUnit({ ...unit, name }, exists(name), place, checking)
    else
      for (const { path, message } of ignoredParts(unit, host?.hasUnit(name) ?? false))
        findings.warn(place(...path), message)
  }
}

type OffsetLookup = CheckContext['offsetOf']

function checkUnit(
  { name, content, command, enable, mask, drop_ins }: Unit & { readonly name: string },
  exists: boolean,
  place: OffsetLookup,
  checking: CheckContext,
): void {
  const { findings } = checking
  if (content) checkUnitText(name, content, checking)
  if (content && enable && !isNetworkFile(name) && !/^[ \t]*\[Install\]/m.test(content.text))
    findings.warn(place('enable'), 'nothing starts this unit at boot: add [Install] with WantedBy=multi-user.target')
  if (mask && (content || enable))
    findings.warn(place('mask'), 'a masked unit is neither written nor enabled: remove mask, or the other keys')
  checkDropIns(name, drop_ins, place, checking)
  if (exists || mask || isNetworkFile(name)) return
  const missing = `there is no unit ${name} on this host`
  if (enable || (command !== undefined && command !== 'stop'))
    findings.error(place(command ? 'command' : 'enable'), `${missing}: add its content, or fix its name`)
  else if (command === 'stop') findings.warn(place('command'), `${missing}, so there is nothing to stop`)
}

function checkDropIns(unit: string, dropIns: Unit['drop_ins'], place: OffsetLookup, checking: CheckContext): void {
  for (const [at, { name, content }] of (dropIns ?? []).entries()) {
    if (name === undefined) checking.findings.error(place('drop_ins', at), 'this drop-in has no name: add name')
    if (content) checkUnitText(unit, content, checking)
    else checking.findings.error(place('drop_ins', at), 'this drop-in has no content: add content')
  }
}

/** Warns about the lines that systemd would ignore. */
function checkUnitText(name: string, { text, block, at }: SourceScalar, { findings }: CheckContext): void {
  if (isNetworkFile(name)) return
  for (const { line, message } of findIgnoredSettings(name, text)) findings.warn(at, message, block === '|' ? line : 0)
}
