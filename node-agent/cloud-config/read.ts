/** Parses and validates user data, reporting each problem with its position. */

import { LineCounter } from 'yaml'
import type * as z from 'zod'
import { CONTROL, type Composed, composeDocuments } from '../../lib/encoding/yaml-documents.ts'
import { type CheckContext, checkConfig } from './check.ts'
import { checkDaemons } from './check-daemons.ts'
import { type Finding, Findings, hasErrors } from './findings.ts'
import { detectFormat, MAX_BYTES } from './format.ts'
import { type Addresses, EXAMPLE_ADDRESSES, protectEscaped, substituteAddresses } from './placeholders.ts'
import { CloudConfig } from './schema.ts'
import { firstSyntaxError } from './syntax-errors.ts'
import { isMapping, type Mapping, type Tree, TreeReader } from './tree.ts'
import { explainUnknown } from './unknown-keys.ts'

export type UserDataRead = { readonly findings: readonly Finding[] } & (
  | { readonly is: 'cloud-config'; readonly config: CloudConfig }
  | { readonly is: 'script'; readonly script: string }
  /** Nothing to apply. `findings` has the reasons, or is empty for an empty file. */
  | { readonly is: 'nothing' }
)

type ReadOptions = Pick<CheckContext, 'host' | 'discoveryFault'>

/** Without a host, uses example addresses and does not check that users and units exist. */
export function readUserData(bytes: Buffer, options: ReadOptions = {}): UserDataRead {
  const data = detectFormat(bytes)
  if (data.is === 'empty') return { is: 'nothing', findings: [] }
  if (data.is === 'unknown') {
    const finding = { severity: 'error' as const, line: 1, column: data.column, message: data.why }
    return { is: 'nothing', findings: [finding] }
  }
  const addresses = options.host?.addresses ?? EXAMPLE_ADDRESSES
  if (data.is === 'script') return readScript(data.text, addresses)
  const control = CONTROL.exec(data.text)
  if (control) return { is: 'nothing', findings: [controlCharacter(data.text, control)] }
  const composed = compose(data.text)
  return 'documents' in composed ? readConfig(composed, addresses, options) : { is: 'nothing', findings: [composed] }
}

const BUDGET = { tokens: Number.POSITIVE_INFINITY, marks: 10_000, characters: MAX_BYTES }

/** Returns a finding if the text exceeds a parser limit, such as the nesting depth. */
function compose(text: string): Composed | Finding {
  try {
    return composeDocuments(protectEscaped(text), BUDGET)
  } catch (error) {
    return { severity: 'error', line: 1, column: 1, message: (error as Error).message }
  }
}

function controlCharacter(text: string, { index, 0: character }: RegExpExecArray): Finding {
  const before = text.slice(0, index).split('\n')
  const code = character.charCodeAt(0).toString(16).padStart(4, '0')
  const message = `invisible control character (U+${code}): delete it, or encode the text as b64`
  return { severity: 'error', line: before.length, column: (before.at(-1)?.length ?? 0) + 1, message }
}

function findingsIn(lines: LineCounter): Findings {
  return new Findings((at) => {
    const { line, col } = lines.linePos(at)
    return { line, column: col }
  })
}

function readScript(written: string, addresses: Addresses): UserDataRead {
  const text = protectEscaped(written)
  const lines = new LineCounter()
  lines.addNewLine(0)
  for (const { index } of text.matchAll(/\n/g)) lines.addNewLine(index + 1)
  const findings = findingsIn(lines)
  const script = substituteAddresses(text, addresses, (name, at) => findings.error(at, unknownAddress(name)))
  return { is: 'script', script, findings: findings.all() }
}

const unknownAddress = (name: string): string =>
  `the address for $${name} is not known: write COREOS_${name.toUpperCase()}=ADDRESS into /etc/environment`

function readConfig(composed: Composed, addresses: Addresses, options: ReadOptions): UserDataRead {
  const findings = findingsIn(composed.lines)
  const nothing = (): UserDataRead => ({ is: 'nothing', findings: findings.all() })
  const syntaxError = firstSyntaxError(composed)
  if (syntaxError) {
    findings.error(syntaxError.at, syntaxError.message)
    return nothing()
  }
  const [document, second] = composed.documents
  if (second)
    findings.warn(
      startOf(composed, second.range[0]),
      'a second document begins here, and only the first is read: join them',
    )
  if (document === undefined) return { is: 'cloud-config', config: {}, findings: [] }
  const reader = new TreeReader(findings, (text, at) =>
    substituteAddresses(text, addresses, (name) =>
      findings.error(placeholderAt(composed.text, name, at), unknownAddress(name)),
    ),
  )
  const tree = reader.read(document.contents) ?? Object.create(null)
  if (!isMapping(tree)) {
    findings.error(reader.placeOf(tree, []), notMappingMessage(tree))
    return nothing()
  }
  const config = validateTree(reader, tree, findings)
  const checking: CheckContext = { placeOf: (...path) => reader.placeOf(tree, path), findings, ...options }
  if (config) for (const check of [checkConfig, checkDaemons]) check(config, checking)
  const all = findings.all()
  return config && !hasErrors(all) ? { is: 'cloud-config', config, findings: all } : nothing()
}

/** The offset of the `---` that starts the document. */
function startOf({ text }: Composed, at: number): number {
  const mark = text.lastIndexOf('\n---', at)
  return mark < 0 ? at : mark + 1
}

const placeholderAt = (text: string, name: string, from: number): number =>
  Math.max(text.indexOf(`$${name}`, from), from)

function notMappingMessage(tree: Tree): string {
  if (Array.isArray(tree)) return 'expected keys such as hostname: at the top level, not a list'
  return 'expected keys such as hostname: here; is a space missing after the colon?'
}

/** Unknown keys are reported and removed, so that they do not mask other errors. */
function validateTree(reader: TreeReader, tree: Mapping, findings: Findings): CloudConfig | undefined {
  const { error } = CloudConfig.safeParse(tree)
  for (const issue of error?.issues ?? []) {
    if (issue.code === 'unrecognized_keys') dropUnknown(reader, tree, issue, findings)
    else findings.error(reader.placeOf(tree, issue.path), issue.message)
  }
  return CloudConfig.safeParse(tree).data
}

function dropUnknown(
  reader: TreeReader,
  tree: Mapping,
  { path, keys }: z.core.$ZodIssueUnrecognizedKeys,
  findings: Findings,
): void {
  const holder = path.reduce<unknown>((value, key) => (value as Record<PropertyKey, unknown>)[key], tree) as Mapping
  const section = path.filter((key) => typeof key === 'string').join('.')
  for (const key of keys) {
    findings.warn(reader.keyOf(holder, key), explainUnknown(section, key, allowedKeys(path)))
    delete holder[key]
  }
}

function allowedKeys(path: readonly PropertyKey[]): string[] {
  let schema: unknown = CloudConfig
  for (const key of [...path, undefined]) {
    schema = unwrapSchema(schema)
    if (key === undefined) break
    const { shape, element } = schema as { shape?: Record<PropertyKey, unknown>; element?: unknown }
    schema = shape ? shape[key] : element
  }
  return Object.keys((schema as { shape?: object }).shape ?? {})
}

function unwrapSchema(schema: unknown): unknown {
  const { def } = schema as { def?: { type: string; innerType?: unknown; out?: unknown } }
  if (def?.type === 'optional') return unwrapSchema(def.innerType)
  return def?.type === 'pipe' ? unwrapSchema(def.out) : schema
}
