/** Checks a cloud-config across fields and against its target machine. */
import { ignoredSettings } from '../../crds/unit/ignored-settings.ts'
import { decodeContent } from './content.ts'
import { BUILT_IN_UNITS, ineffectiveSettings, isLabel, readMetadata, settingOf } from './daemon-settings.ts'
import type { Findings } from './findings.ts'
import { permissionsWarning } from './permissions.ts'
import type { Addresses } from './placeholders.ts'
import { type CloudConfig, isNetworkFile } from './schema.ts'
import type { SourceScalar } from './tree.ts'

export interface Host {
  readonly addresses: Addresses
  /** By name or number. */
  readonly hasUser: (name: string) => boolean
  readonly hasGroup: (name: string) => boolean
  readonly hasUnit: (name: string) => boolean
  readonly hasFolder: (path: string) => boolean
  readonly hasInterface: (name: string) => boolean
}

export interface CheckContext {
  /** The text offset of a value, or of its parent if the value is missing. */
  readonly placeOf: (...path: readonly PropertyKey[]) => number
  readonly findings: Findings
  /** Undefined skips the checks against the machine. */
  readonly host?: Host | undefined
  /** Returns the reason if a `discovery` URL cannot be used to join. */
  readonly discoveryFault?: ((url: string) => string | undefined) | undefined
}

export function checkConfig(config: CloudConfig, checking: CheckContext): void {
  checkUsers(config, checking)
  checkFiles(config, checking)
  checkUnits(config, checking)
  checkDaemonSections(config, checking)
}

function checkDaemonSections(
  { coreos = {} }: CloudConfig,
  { placeOf, findings, host, discoveryFault }: CheckContext,
): void {
  for (const [section, settings] of Object.entries(coreos)) {
    const idle = Array.isArray(settings) ? undefined : ineffectiveSettings(section, settings ?? {})
    if (idle) findings.warn(placeOf('coreos', section, idle.first), idle.message)
  }
  for (const section of ['etcd', 'etcd2'] as const) {
    const url = settingOf(coreos, section, 'discovery')
    const why = url === undefined ? undefined : discoveryFault?.(url)
    if (why) findings.error(placeOf('coreos', section, 'discovery'), why)
  }
  const wanted = settingOf(coreos, 'flannel', 'interface')
  if (wanted !== undefined && host && !host.hasInterface(wanted))
    findings.error(
      placeOf('coreos', 'flannel', 'interface'),
      `there is no interface ${wanted} on this host: use an existing one`,
    )
  const group = settingOf(coreos, 'update', 'group')
  if (group !== undefined && !isLabel(group))
    findings.error(
      placeOf('coreos', 'update', 'group'),
      `${group} is not a valid label: use only letters, digits, - _ and .`,
    )
  const { wrong } = readMetadata(settingOf(coreos, 'fleet', 'metadata') ?? '')
  if (wrong !== undefined)
    findings.error(
      placeOf('coreos', 'fleet', 'metadata'),
      `${wrong} is not a valid machine label: write key=value, with only letters, digits, - _ and .`,
    )
}

function checkUsers({ users = [] }: CloudConfig, { placeOf, findings, host }: CheckContext): void {
  const named = new Set(users.map(({ name }) => name))
  for (const [at, { name, groups = [], primary_group, no_create_home, ssh_authorized_keys: keys }] of users.entries()) {
    if (name === undefined) findings.error(placeOf('users', at), 'this user has no name: add name')
    if (no_create_home && keys)
      findings.error(
        placeOf('users', at, 'ssh_authorized_keys'),
        'keys are stored in the home directory: remove no_create_home',
      )
    if (!host) continue
    for (const [index, group] of groups.entries())
      if (!host.hasGroup(group) && !named.has(group))
        findings.error(placeOf('users', at, 'groups', index), missingAccountMessage('group', group))
    if (primary_group !== undefined && !host.hasGroup(primary_group))
      findings.error(placeOf('users', at, 'primary_group'), missingAccountMessage('group', primary_group))
  }
}

const missingAccountMessage = (what: 'group' | 'user', name: string): string =>
  `there is no such ${what} on this host: ${what === 'user' ? `add ${name} under users, or use an existing one` : `replace ${name} with an existing one`}`

function checkFiles(config: CloudConfig, checking: CheckContext): void {
  const { placeOf, findings } = checking
  for (const [at, { path, content, encoding, permissions, owner }] of (config.write_files ?? []).entries()) {
    const place = (key: string) => placeOf('write_files', at, key)
    if (path === undefined) findings.error(placeOf('write_files', at), 'this file has no path: add path')
    if (path !== undefined && checking.host?.hasFolder(path))
      findings.error(place('path'), `${path} is a directory on this host: write the name of a file`)
    if (path === '/etc/hosts' && config.manage_etc_hosts)
      findings.warn(place('path'), 'manage_etc_hosts replaces this file: remove one of the two')
    const modeWarning = permissions && permissionsWarning(permissions)
    if (modeWarning) findings.warn(place('permissions'), modeWarning)
    try {
      decodeContent(content, encoding)
    } catch (error) {
      findings.error(place('content'), (error as Error).message)
    }
    if (owner !== undefined) checkOwner(config, owner, place('owner'), checking)
  }
}

function checkOwner(config: CloudConfig, owner: string, at: number, { findings, host }: CheckContext): void {
  const [user = '', group = ''] = owner.split(':')
  const declaredUsers = new Set(config.users?.map(({ name }) => name))
  if (config.ssh_authorized_keys) declaredUsers.add('core')
  if (!host) return
  if (user !== '' && !host.hasUser(user) && !declaredUsers.has(user))
    findings.error(at, missingAccountMessage('user', user))
  if (group !== '' && !host.hasGroup(group) && !declaredUsers.has(group))
    findings.error(at, missingAccountMessage('group', group))
}

function checkUnits({ coreos: { units = [] } = {} }: CloudConfig, checking: CheckContext): void {
  for (const [at, unit] of units.entries()) {
    const place = (...path: readonly PropertyKey[]) => checking.placeOf('coreos', 'units', at, ...path)
    if (unit.name === undefined) checking.findings.error(place(), 'this unit has no name: add name')
    else checkUnit({ ...unit, name: unit.name }, place, checking)
  }
}

type Unit = NonNullable<NonNullable<CloudConfig['coreos']>['units']>[number] & { readonly name: string }
type OffsetLookup = CheckContext['placeOf']

function checkUnit(
  { name, content, command, enable, mask, drop_ins }: Unit,
  place: OffsetLookup,
  checking: CheckContext,
): void {
  const { findings, host } = checking
  if (content) checkUnitText(name, content, checking)
  if (content && enable && !isNetworkFile(name) && !/^[ \t]*\[Install\]/m.test(content.text))
    findings.warn(place('enable'), 'nothing starts this unit at boot: add [Install] with WantedBy=multi-user.target')
  checkDropIns(name, drop_ins, place, checking)
  const isKnown = content || mask || isNetworkFile(name) || BUILT_IN_UNITS.includes(name) || host?.hasUnit(name)
  if (host && !isKnown && (command ?? enable) !== undefined)
    findings.error(
      place(command ? 'command' : 'enable'),
      `there is no unit ${name} on this host: add its content, or fix its name`,
    )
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
  for (const message of ignoredSettings(name, text)) {
    const [, line = '1', detail = message] = /^line (\d+): (.*)$/s.exec(message) ?? []
    findings.warn(at, detail, block === '|' ? Number(line) : 0)
  }
}
