/** Parses the editor's text into objects and maps errors to line numbers. */
import { type Document, isMap, isScalar, isSeq, type LineCounter } from 'yaml'
import { isComposeFile } from '../../../../lib/domain/manifests/compose-file.ts'
import {
  type Manifest,
  type ManifestError,
  parseDocumentObjects,
} from '../../../../lib/domain/manifests/manifest-text.ts'
import { isUnitFile, unitOfFile } from '../../../../lib/domain/manifests/unit-file.ts'
import { documentToJson } from '../../../../lib/encoding/yaml.ts'
import { type Budget, composeDocuments } from '../../../../lib/encoding/yaml-documents.ts'

export interface Mark {
  /** 1-based. */
  readonly line: number
  readonly message: string
}

export interface ParsedManifest extends Manifest {
  /**
   * The line of a field such as `spec.ports[0].name`, or of its nearest ancestor. `message` may name a line within a
   * block scalar.
   */
  lineOf(field: string, message?: string): number
}

export interface ParseResult {
  readonly objects: readonly ParsedManifest[]
  readonly marks: readonly Mark[]
}

/** Bounds the parsing cost per keystroke. Valid objects are far smaller. */
const BUDGET: Budget = { tokens: 200_000, marks: 500, characters: 3 * 1024 * 1024 }

const COMPOSE_ADVICE =
  'this is a Compose file, and the console cannot read the .env file, bind mounts and images that belong to it; run "flotilla compose up -d" in its directory'

/** `file` supplies the unit name if the text is a systemd unit file. */
export function readManifest(text: string, file = ''): ParseResult {
  if (text.trim() === '') return { objects: [], marks: [] }
  if (isComposeFile(text)) return { objects: [], marks: [{ line: 1, message: COMPOSE_ADVICE }] }
  try {
    return isUnitFile(text) ? readUnitFile(text, file) : readYaml(text)
  } catch (error) {
    return { objects: [], marks: [markOf(error)] }
  }
}

function readUnitFile(text: string, file: string): ParseResult {
  const lineOf = (_: string, message = '') => lineIn(message) ?? 1
  return { objects: [{ object: unitOfFile(file, text, []), source: file, duplicateFields: [], lineOf }], marks: [] }
}

function readYaml(written: string): ParseResult {
  const { documents, lines } = composeDocuments(written, BUDGET)
  // Only the first error per document: later ones are usually its consequences.
  const errors = documents.flatMap((document) => document.errors.slice(0, 1))
  const marks = errors.map(({ pos, message }) => ({ line: lines.linePos(pos[0]).line, message }))
  if (marks.length > 0) return { objects: [], marks }
  const read = documents.map((document) => readDocument(document, lines))
  return { objects: read.flatMap(({ objects }) => objects), marks: read.flatMap((one) => one.marks) }
}

function readDocument(document: Document.Parsed, lines: LineCounter): ParseResult {
  const lineOf = (field: string, message = '') => lineOfField(document, lines, field, message)
  try {
    const json = documentToJson(document, BUDGET)
    const found = json === 'null' ? [] : parseDocumentObjects(json, '')
    return {
      objects: found.filter(isManifest).map((one) => ({ ...one, lineOf })),
      marks: found.flatMap((one) =>
        isManifest(one)
          ? one.duplicateFields.map((field) => ({
              line: lineOf(field),
              message: `${field} is specified more than once`,
            }))
          : [{ line: lineOf(''), message: one.error.message }],
      ),
    }
  } catch (error) {
    return { objects: [], marks: [{ ...markOf(error), line: lineOf('') }] }
  }
}

function isManifest(one: Manifest | ManifestError): one is Manifest {
  return 'object' in one
}

function markOf(error: unknown): Mark {
  const { message } = error as Error
  return { line: lineIn(message) ?? 1, message }
}

function lineIn(message: string): number | undefined {
  const line = /\bline (\d+)/.exec(message)?.[1]
  return line === undefined ? undefined : Number(line)
}

function lineOfField({ contents }: Document.Parsed, lines: LineCounter, field: string, message: string): number {
  const { place, value } = find(contents, field, contents)
  const start = (place as { range?: readonly number[] } | null)?.range?.[0] ?? 0
  const { line } = lines.linePos(start)
  const isBlock = isScalar(value) && value.type === 'BLOCK_LITERAL'
  return isBlock ? line + (lineIn(message) ?? 0) : line
}

interface Found {
  /** The node whose line is reported: a mapping key or a list item. */
  readonly place: unknown
  /** Undefined if the field is missing. */
  readonly value?: unknown
}

/** Keys may contain dots (`data.nginx.conf`, `metadata.labels[app.kubernetes.io/name]`), so the longest match wins. */
function find(node: unknown, field: string, place: unknown): Found {
  const rest = field.replace(/^\./, '')
  if (rest === '') return { place, value: node }
  if (isSeq(node)) {
    const [index, at] = /^\[(\d+)\]/.exec(rest) ?? []
    const item = node.items[Number(at)]
    return index === undefined || item === undefined ? { place } : find(item, rest.slice(index.length), item)
  }
  if (!isMap(node)) return { place }
  const fitting = node.items
    .map(({ key, value }) => ({ key, value, length: lengthOf(rest, isScalar(key) ? String(key.value) : '') }))
    .filter(({ length }) => length > 0)
  const longest = Math.max(...fitting.map(({ length }) => length))
  const next = fitting.findLast(({ length }) => length === longest)
  return next ? find(next.value, rest.slice(next.length), next.key) : { place }
}

/** Length of the path prefix that matches `name`, or 0. */
function lengthOf(path: string, name: string): number {
  if (path.startsWith(`[${name}]`)) return name.length + 2
  return name !== '' && path.startsWith(name) && /^(?:[.[]|$)/.test(path.slice(name.length)) ? name.length : 0
}
