/** Converts a plain systemd unit file to a Unit of the same name, like `fleetctl submit`. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { checkUnitName } from '../../../crds/unit/unit-name.ts'

/** Whether the first line that is neither empty nor a comment is a section, such as `[Unit]`. */
export function isUnitFile(text: string): boolean {
  const first = /^[ \t]*[^\s#;].*/m.exec(text)?.[0].trim()
  return first !== undefined && /^\[[A-Za-z][\w -]*\]$/.test(first)
}

export interface DropIn {
  readonly name: string
  readonly content: string
}

/** Throws if the file name is not a valid unit name. */
export function unitOfFile(path: string, text: string, dropIns: readonly DropIn[]): ApiObject {
  const name = path === '-' ? '' : lastOf(path)
  const wrong = checkUnitName(name)
  if (wrong !== undefined)
    throw new Error(dropInHint(path) ?? `a unit file's name is used as the Unit's name: ${hint(name, wrong)}`)
  const spec = {
    content: linesOf(text),
    ...(dropIns.length > 0 && { dropIns: dropIns.map((one) => ({ ...one, content: linesOf(one.content) })) }),
  }
  return { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name }, spec } as ApiObject
}

function lastOf(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1)
}

/** Normalizes line endings to LF. */
function linesOf(text: string): string {
  return withNewline(text.replace(/\r\n?/g, '\n'))
}

function dropInHint(path: string): string | undefined {
  const unit = /(?:^|\/)([^/]+)\.d\/[^/]*$/.exec(path)?.[1]
  return unit !== undefined && path.endsWith('.conf') && checkUnitName(unit) === undefined
    ? `this is a drop-in: apply ${unit} from the parent directory, which includes its drop-ins`
    : undefined
}

function hint(name: string, wrong: string): string {
  if (name === '') return 'pass it as a file, such as -f web.service, or put it under spec.content of a manifest'
  return `${wrong}; rename it, for example to web.service, or put it under spec.content of a manifest`
}

export function withNewline(text: string): string {
  return text.endsWith('\n') ? text : `${text}\n`
}
