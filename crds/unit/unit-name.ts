import type { ApiObject, Violation } from '../kind/kind.ts'
import { parseUnit, UnitFileError } from './unit-syntax.ts'

/**
 * systemd unit names, validated by the rules of fleet's API. A name is also used as a path segment, a file name and an
 * object name, so other characters must be rejected here.
 */
const TYPES = new Set([
  'automount',
  'busname',
  'device',
  'mount',
  'path',
  'scope',
  'service',
  'slice',
  'snapshot',
  'socket',
  'swap',
  'target',
  'timer',
])
const TEMPLATE_TYPES = new Set(['path', 'service', 'socket', 'target', 'timer'])
const MAX_UNIT_NAME_BYTES = 253

interface UnitNameParts {
  /** The part before the first `@`, or the whole stem. */
  readonly prefix: string
  /** Between `@` and the type: undefined for plain units, '' for templates. */
  readonly instance: string | undefined
  readonly type: string
}

/** Returns the error for an invalid unit name, or undefined. */
export function checkUnitName(name: string): string | undefined {
  if (name === '') return 'unit name cannot be empty'
  if (name.length > MAX_UNIT_NAME_BYTES) return `unit name exceeds maximum length (${MAX_UNIT_NAME_BYTES})`
  const dot = name.lastIndexOf('.')
  if (dot < 0) return 'unit name must contain "."'
  if (dot === name.length - 1) return 'unit name cannot end in "."'
  const type = name.slice(dot + 1)
  if (!TYPES.has(type)) return `invalid unit type: "${type}"`
  if (name.includes('@') && !TEMPLATE_TYPES.has(type)) return `invalid unit type for template: "${type}"`
  const stem = name.slice(0, dot)
  const bad = /[^0-9A-Za-z:\-_.\\@]/.exec(stem)
  if (bad) return `invalid character '${bad[0]}' in unit name`
  if (stem.startsWith('@')) return 'unit name cannot start in "@"'
  return stem === '' ? 'unit name cannot start in "."' : undefined
}

export function parseUnitName(name: string): UnitNameParts {
  const dot = name.lastIndexOf('.')
  const stem = name.slice(0, dot)
  const at = stem.indexOf('@')
  const type = name.slice(dot + 1)
  return at < 0
    ? { prefix: stem, instance: undefined, type }
    : { prefix: stem.slice(0, at), instance: stem.slice(at + 1), type }
}

/** A template, such as `web@.service`, is instantiated but never run itself. */
export function isTemplate(name: string): boolean {
  return parseUnitName(name).instance === ''
}

/**
 * Deterministic, so that a recreated instance keeps its name. A template yields `web@3.service`; other units yield
 * `web.3.service` or `web.m1.service`.
 */
export function instanceName(name: string, key: string): string {
  const dot = name.lastIndexOf('.')
  return `${name.slice(0, dot)}${isTemplate(name) ? '' : '.'}${key}${name.slice(dot)}`
}

/**
 * Essential host units: systemd, D-Bus, sessions, networking, the container runtime and the agent. Stopping or
 * replacing one could disconnect the machine beyond remote repair. Matches names without instance and type.
 */
const ESSENTIAL_UNITS =
  /^(?:-|init|system|user|machine|user-runtime-dir|dbus(?:-.*)?|systemd-.*|flotilla(?:-.*)?|docker|containerd|udev|NetworkManager|networking|ifup|dhcpcd|wpa_supplicant|connman|iwd)$/
/** Targets involved in boot, shutdown and sleep. */
const MACHINE_TARGETS =
  /^(?:basic|sysinit|multi-user|graphical|default|rescue|emergency|runlevel[0-6]|getty|sockets|timers|paths|slices|swap|local-fs|local-fs-pre|remote-fs|remote-fs-pre|network|network-pre|network-online|shutdown|reboot|soft-reboot|poweroff|halt|kexec|exit|final|umount|sleep|suspend|hibernate|hybrid-sleep|suspend-then-hibernate|ctrl-alt-del|kbrequest|sigpwr|system-update.*|initrd.*)$/
/** Mount units are named after their mount point. */
const MACHINE_MOUNTS = /^(?:-|usr|etc|var|run|dev|proc|sys|sys-fs-cgroup)$/

export function isEssentialHostUnit(name: string): boolean {
  const { prefix, type } = parseUnitName(name)
  if (type === 'mount' || type === 'automount') return MACHINE_MOUNTS.test(prefix)
  if (type === 'swap' || type === 'device') return false
  return ESSENTIAL_UNITS.test(prefix) || (type === 'target' && MACHINE_TARGETS.test(prefix))
}

interface SpecLike {
  readonly unitName?: string
  readonly content?: string
  readonly dropIns?: readonly { readonly name: string; readonly content: string }[]
}

/**
 * Rejects reserved names on new units; `warnAboutReservedNames` covers stored ones. Instances are exempt, so that a stored
 * unit set keeps working.
 */
export function checkReservedNames(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const spec = object.spec as SpecLike
  const violations: Violation[] = []
  const isMember = object.metadata.ownerReferences?.some(({ kind, controller }) => kind === 'Unit' && controller)
  const name = spec.unitName ?? object.metadata.name
  if (previous === undefined && !isMember && isEssentialHostUnit(name))
    violations.push({
      path: spec.unitName === undefined ? ['metadata', 'name'] : ['spec', 'unitName'],
      message: `${reasonOf(name)}; choose another name`,
    })
  const known = new Set(previous && aliasesOf(previous))
  const alias = isMember ? undefined : aliasesOf(object).find((each) => isEssentialHostUnit(each) && !known.has(each))
  if (alias !== undefined)
    violations.push({
      path: ['spec', 'content'],
      value: `Alias=${alias}`,
      message: `${reasonOf(alias)}; choose another alias`,
    })
  return violations
}

export function warnAboutReservedNames(object: ApiObject): string[] {
  const names = [(object.spec as SpecLike).unitName ?? object.metadata.name, ...aliasesOf(object)]
  return names
    .filter(isEssentialHostUnit)
    .map((name) => `${reasonOf(name)}; new units with this name are rejected, so rename this one`)
}

function reasonOf(name: string): string {
  return `${name} is an essential host unit, and replacing it could make the machine unreachable`
}

function aliasesOf({ spec }: ApiObject): string[] {
  const { content = '', dropIns = [] } = spec as SpecLike
  // Skips parsing in the common case, because this runs on every write.
  if (![content, ...dropIns.map((dropIn) => dropIn.content)].some((text) => text.includes('Alias'))) return []
  try {
    return parseUnit({ content, dropIns })
      .all('Install', 'Alias')
      .flatMap((value) => value.split(/\s+/))
  } catch (error) {
    // systemd reports the syntax error on the machine.
    if (error instanceof UnitFileError) return []
    throw error
  }
}
