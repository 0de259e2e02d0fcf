/**
 * systemd unit names. Every name is validated here before it is used in a path or D-Bus call. A valid name has no
 * slash, so it cannot escape a directory.
 */

const TYPES = 'automount|device|mount|path|scope|service|slice|socket|swap|target|timer'
const NAME = new RegExp(`^(?!\\.{1,2}$)[A-Za-z0-9:_.\\\\@-]+\\.(?:${TYPES})$`)
const MAX_NAME_BYTES = 255

interface UnitNameParts {
  /** `web` of `web@1.service`. */
  readonly prefix: string
  /** `1` of `web@1.service`; '' for a plain unit and for a template. */
  readonly instance: string
  readonly type: string
  readonly isTemplate: boolean
}

export function isUnitName(name: string): boolean {
  return name.length <= MAX_NAME_BYTES && NAME.test(name) && !name.startsWith('@') && !name.startsWith('.')
}

/** Valid and startable. A template (`web@.service`) is not, and systemd rejects any list that contains one. */
export function isConcreteUnitName(name: string): boolean {
  return isUnitName(name) && !splitUnitName(name).isTemplate
}

export function splitUnitName(name: string): UnitNameParts {
  const dot = name.lastIndexOf('.')
  const stem = name.slice(0, dot)
  const at = stem.indexOf('@')
  if (at < 0) return { prefix: stem, instance: '', type: name.slice(dot + 1), isTemplate: false }
  const instance = stem.slice(at + 1)
  return { prefix: stem.slice(0, at), instance, type: name.slice(dot + 1), isTemplate: instance === '' }
}
