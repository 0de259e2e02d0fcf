/** Parses objects from multi-document YAML, JSON and lists. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { parseJson } from '../../encoding/json.ts'
import { scanJson } from '../../encoding/json-scan.ts'
import { yamlToJson } from '../../encoding/yaml.ts'

export interface Manifest {
  readonly object: ApiObject
  /** File it came from, for messages. */
  readonly source: string
  /** Duplicate fields. The last value wins, as with kubectl. */
  readonly duplicateFields: readonly string[]
  /** See `ApplyOptions`. */
  readonly isAdditive?: boolean
}
export interface ManifestError {
  readonly source: string
  readonly error: Error
}

/** Throws if the text cannot be parsed at all. */
export function parseManifests(text: string, source: string): (Manifest | ManifestError)[] {
  return documentsOf(text).flatMap((json) => parseDocumentObjects(json, source))
}

export function parseDocumentObjects(json: string, source: string): (Manifest | ManifestError)[] {
  const duplicateFields = scanJson(json).duplicates
  return expandList(parseJson(json)).map((document, at) => check(document, source, at === 0 ? duplicateFields : []))
}

/** Splits YAML, or concatenated JSON objects as `jq` prints them, into JSON documents. */
function documentsOf(text: string): string[] {
  try {
    return jsonStream(text) ?? yamlToJson(text)
  } catch (error) {
    // The parser quotes the faulty line after its message.
    if (/\bkind["' \t]*:["' \t]*Secret\b/.test(text))
      throw new Error((error as Error).message.split('\n')[0]?.replace(/:$/, ''))
    throw /^["' \t{-]*(apiVersion|kind)\b/m.test(text) ? error : new Error(NEITHER)
  }
}

const NEITHER = 'not a manifest (no apiVersion and kind) or a unit file (no section such as [Unit])'

/** Undefined unless the text is a valid stream of JSON objects. The YAML parser then reports the faulty line. */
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

/** Expands lists such as the output of `get -o yaml`. Items of a typed list may omit their kind. */
function expandList(document: unknown): unknown[] {
  const { apiVersion, kind, items } = (document ?? {}) as { apiVersion?: unknown; kind?: unknown; items?: unknown }
  if (typeof kind !== 'string' || !kind.endsWith('List') || items === undefined) return [document]
  if (items === null) return []
  if (!Array.isArray(items)) return [document]
  return kind === 'List' ? items : items.map((item) => ({ apiVersion, kind: kind.slice(0, -'List'.length), ...item }))
}

function check(document: unknown, source: string, duplicateFields: readonly string[]): Manifest | ManifestError {
  const wrong = problemOf(document)
  return wrong ? { source, error: new Error(wrong) } : { source, object: document as ApiObject, duplicateFields }
}

function problemOf(document: unknown): string | undefined {
  if (typeof document !== 'object' || document === null || Array.isArray(document)) return NEITHER
  const { apiVersion, kind, metadata } = document as Partial<ApiObject>
  if (apiVersion === undefined && kind === undefined) return NEITHER
  if (typeof apiVersion !== 'string' || apiVersion === '') return 'apiVersion is missing'
  if (typeof kind !== 'string' || kind === '') return 'kind is missing or not a string'
  if (typeof metadata?.name === 'string' && metadata.name !== '') return undefined
  return metadata?.generateName
    ? `${kind}: needs metadata.name, generateName is not enough`
    : `${kind}: metadata.name is missing or not a string`
}
