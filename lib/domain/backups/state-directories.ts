import type { Unit } from '../../../crds/unit/unit.ts'
import { parseUnitName } from '../../../crds/unit/unit-name.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { parseUnit, UnitFileError } from '../../../crds/unit/unit-syntax.ts'

/** Where systemd creates state directories. With DynamicUser=, they are symbolic links into `private`. */
export const STATE_ROOT = '/var/lib'

/** Keyed by object, because a Unit is replaced instead of modified. */
const parsedDirectories = new WeakMap<Readonly<Unit>, readonly string[]>()

/** The unit's StateDirectory= paths, relative to `STATE_ROOT`. A replicated or Global unit has none; its instances do. */
export function stateDirectories(unit: Readonly<Unit>): string[] {
  const names = parsedDirectories.get(unit) ?? serviceDirectories(unit, 'StateDirectory')
  parsedDirectories.set(unit, names)
  return [...names]
}

/** The relative paths of a setting such as StateDirectory= or LogsDirectory=. */
export function serviceDirectories(unit: Readonly<Unit>, setting: string): string[] {
  const { content, dropIns = [], unitName = unit.metadata.name } = unit.spec
  if (![{ content }, ...dropIns].some((file) => file.content.includes(setting)) || isParent(unit)) return []
  const { prefix, instance = '' } = parseUnitName(unitName)
  const j = prefix.slice(prefix.lastIndexOf('-') + 1)
  const N = unitName.slice(0, unitName.lastIndexOf('.'))
  const specifiers: Readonly<Record<string, string>> = {
    n: unitName,
    N,
    p: prefix,
    i: instance,
    j,
    '%': '%',
    P: prefix.replaceAll('-', '/'),
    I: instance.replaceAll('-', '/'),
  }
  try {
    const words = parseUnit({ content, dropIns })
      .all('Service', setting)
      .flatMap((line) => line.match(/"[^"]*"|'[^']*'|\S+/g) ?? [])
    // A suffix after a colon names a symbolic link to the directory.
    const paths = words.map((word) => word.replace(/["']/g, '').split(':')[0] ?? '')
    const expanded = paths.map((path) => path.replace(/%(.)/g, (whole, letter: string) => specifiers[letter] ?? whole))
    const valid = expanded
      .filter((path) => !path.startsWith('/') && !path.split('/').includes('..'))
      .map((path) =>
        path
          .split('/')
          .filter((segment) => segment && segment !== '.')
          .join('/'),
      )
    // A nested directory is backed up and restored with its parent.
    return [...new Set(valid)].filter((path) => path && !valid.some((parent) => path.startsWith(`${parent}/`)))
  } catch (error) {
    if (error instanceof UnitFileError) return []
    throw error
  }
}

/** Whether `path` is `parent` or below it. */
export function isWithin(path: string, parent: string): boolean {
  return `${path}/`.startsWith(`${parent}/`)
}

export function overlaps(path: string, other: string): boolean {
  return isWithin(path, other) || isWithin(other, path)
}

/** Whether the unit has state directories whose loss matters. */
export function hasDurableState(unit: Readonly<Unit>): boolean {
  return !unit.spec.disposableState && stateDirectories(unit).length > 0
}

/** Whether the unit waits for its current copy, instead of starting with other state on another machine. */
export function staysWithState(unit: Readonly<Unit>): boolean {
  return unit.spec.failover === 'none' && hasDurableState(unit)
}
