/** The locations and names of unit files. Pure. */
import { posix } from 'node:path'
import { parseUnitFile, type UnitEntry, UnitFileError } from '../../crds/unit/unit-syntax.ts'

/** In systemd's order of precedence. */
export const UNIT_DIRECTORIES = [
  ...['/run/systemd/transient', '/etc/systemd/system', '/run/systemd/system', '/run/systemd/generator'],
  ...['/usr/local/lib/systemd/system', '/usr/lib/systemd/system', '/lib/systemd/system', '/run/systemd/generator.late'],
]

/** Returns `web@.service` for `web@1.service`, and any other name unchanged. */
export function templateOf(name: string): string {
  const at = name.indexOf('@')
  return at < 0 ? name : name.slice(0, at + 1) + name.slice(name.lastIndexOf('.'))
}

/** The unit that a file at this path defines. */
export function unitDefinedBy(path: string): string | undefined {
  const { dir, base } = posix.parse(posix.normalize(path))
  return UNIT_DIRECTORIES.includes(dir) ? base : undefined
}

/** The unit that a file at this path defines, or extends from a directory such as `NAME.d` or `NAME.wants`. */
export function unitChangedBy(path: string): string | undefined {
  return unitDefinedBy(path) ?? unitDefinedBy(posix.dirname(path))?.replace(/\.[a-z]+$/, '')
}

/** Empty if the text has a syntax error, which systemd reports. */
export function entriesOf(text: string): readonly UnitEntry[] {
  try {
    return parseUnitFile(text).entries
  } catch (error) {
    if (error instanceof UnitFileError) return []
    throw error
  }
}
