/** The objects that a text holds: YAML with one or several documents, JSON, lists of objects. Pure. */
import { scanJson } from '../../api-server/registry/json-scan.ts'
import type { ApiObject } from '../../crds/kind.ts'
import { parseJson } from '../../lib/json.ts'
import { yamlToJson } from '../../lib/yaml.ts'

export interface Manifest {
  readonly object: ApiObject
  /** File it came from, for messages. */
  readonly source: string
  /** Fields that stand there twice: the last one counts, as with kubectl. */
  readonly repeated: readonly string[]
}
/** A document that cannot be used, beside those that can. */
export interface Mistake {
  readonly source: string
  readonly error: Error
}

/** Throws where the text as a whole cannot be read. */
export function manifestsIn(text: string, source: string): (Manifest | Mistake)[] {
  return documentsOf(text).flatMap((json) => objectsIn(json, source))
}

/** Of one document. */
export function objectsIn(json: string, source: string): (Manifest | Mistake)[] {
  const repeated = scanJson(json).duplicates
  return expandList(parseJson(json)).map((document, at) => check(document, source, at === 0 ? repeated : []))
}

/** Each document as JSON text: one JSON object after the other, as `jq` prints them, or YAML. */
function documentsOf(text: string): string[] {
  try {
    return jsonStream(text) ?? yamlToJson(text)
  } catch (error) {
    throw /^["' \t{-]*(apiVersion|kind)\b/m.test(text) ? error : new Error(NEITHER)
  }
}

const NEITHER =
  'it is neither a manifest, which names its apiVersion and kind, nor a unit file, which begins with [Unit]'

/** Undefined where it is something else than JSON objects, or one of them is broken: YAML's message names the line. */
function jsonStream(text: string): string[] | undefined {
  if (!text.trimStart().startsWith('{')) return undefined
  const objects: string[] = []
  let depth = 0
  let start = 0
  for (const { 0: token, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"?|[{}]/gs)) {
    if (token === '{') depth++
    if (token !== '}' || --depth > 0) continue
    objects.push(text.slice(start, index + 1))
    start = index + 1
  }
  const isWhole = text.slice(start).trim() === '' && objects.every(isJson)
  return isWhole ? objects : undefined
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

/** What `get -o yaml` prints of several objects can be applied again. What a ConfigMapList holds need not say that it is a ConfigMap. */
function expandList(document: unknown): unknown[] {
  const { apiVersion, kind, items } = (document ?? {}) as { apiVersion?: unknown; kind?: unknown; items?: unknown }
  if (typeof kind !== 'string' || !kind.endsWith('List') || items === undefined) return [document]
  if (items === null) return []
  if (!Array.isArray(items)) return [document]
  return kind === 'List' ? items : items.map((item) => ({ apiVersion, kind: kind.slice(0, -'List'.length), ...item }))
}

function check(document: unknown, source: string, repeated: readonly string[]): Manifest | Mistake {
  const wrong = problemOf(document)
  return wrong ? { source, error: new Error(wrong) } : { source, object: document as ApiObject, repeated }
}

function problemOf(document: unknown): string | undefined {
  if (typeof document !== 'object' || document === null || Array.isArray(document)) return NEITHER
  const { apiVersion, kind, metadata } = document as Partial<ApiObject>
  if (apiVersion === undefined && kind === undefined) return NEITHER
  if (typeof apiVersion !== 'string' || apiVersion === '') return 'apiVersion is missing'
  if (typeof kind !== 'string' || kind === '') return 'kind is missing, or no text'
  if (typeof metadata?.name === 'string' && metadata.name !== '') return undefined
  return metadata?.generateName
    ? `${kind}: needs metadata.name, generateName is not enough`
    : `${kind}: metadata.name is missing, or no text`
}
