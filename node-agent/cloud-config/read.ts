/** Parses and validates user data, reporting each problem with its position. */

import { LineCounter } from 'yaml'
import type * as z from 'zod'
import { CONTROL, type Composed, composeDocuments } from '../../lib/encoding/yaml-documents.ts'
import { type CheckContext, checkConfig } from './check.ts'
import { checkDaemons } from './check-daemons.ts'
import { type Finding, Findings, hasErrors } from './findings.ts'
import { detectFormat, MAX_BYTES } from './format.ts'
import { type Downloads, remoteResources } from './ignition/resources.ts'
import { Ignition, type Resource } from './ignition/schema.ts'
import { translateIgnition } from './ignition/translate.ts'
import { type Addresses, EXAMPLE_ADDRESSES, protectEscaped, substituteAddresses } from './placeholders.ts'
import { CloudConfig, type Provisioning } from './schema.ts'
import { firstSyntaxError } from './syntax-errors.ts'
import { isMapping, type Mapping, SourceScalar, type Tree, TreeReader } from './tree.ts'
import { explainMisspelled, explainUnknown } from './unknown-keys.ts'

export type UserDataRead = { readonly findings: readonly Finding[] } & (
  | { readonly is: 'cloud-config'; readonly config: CloudConfig }
  /** Includes Butane. Files whose contents are `remote` are empty until the file is read with their downloads. */
  | { readonly is: 'ignition'; readonly config: Provisioning; readonly remote: readonly Resource[] }
  | { readonly is: 'script'; readonly script: string }
  /** Nothing to apply. `findings` has the reasons, or is empty for an empty file. */
  | { readonly is: 'nothing' }
)

type ReadOptions = Pick<CheckContext, 'host' | 'discoveryFault'> & { readonly downloads?: Downloads }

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
  const composed = compose(data.is === 'ignition' ? data.text : protectEscaped(data.text))
  if (!('documents' in composed)) return { is: 'nothing', findings: [composed] }
  const findings = findingsIn(composed.lines)
  const read =
    data.is === 'ignition'
      ? readIgnition(composed, findings, options)
      : readConfig(composed, findings, addresses, options)
  const all = findings.all()
  return read && !hasErrors(all) ? { ...read, findings: all } : { is: 'nothing', findings: all }
}

const BUDGET = { tokens: Number.POSITIVE_INFINITY, marks: 10_000, characters: MAX_BYTES }

/** Returns a finding if the text exceeds a parser limit, such as the nesting depth. */
function compose(text: string): Composed | Finding {
  try {
    return composeDocuments(text, BUDGET)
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

function readConfig(composed: Composed, findings: Findings, addresses: Addresses, options: ReadOptions) {
  const fillIn = (text: string, at: number) =>
    substituteAddresses(text, addresses, (name) =>
      findings.error(placeholderAt(composed.text, name, at), unknownAddress(name)),
    )
  const reader = new TreeReader(findings, fillIn, (key) => key.replaceAll('-', '_'))
  const tree = readTree(composed, reader, findings)
  const config = tree && validateTree(CloudConfig, { reader, tree, findings, explain: explainUnknown })
  if (!tree || !config) return undefined
  const checking: CheckContext = { placeOf: (...path) => reader.placeOf(tree, path), findings, ...options }
  checkConfig(config, checking)
  checkDaemons(config, checking)
  return { is: 'cloud-config' as const, config }
}

/** Ignition has no address placeholders. */
function readIgnition(composed: Composed, findings: Findings, options: ReadOptions) {
  const toSnakeCase = (key: string) => key.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)
  const reader = new TreeReader(findings, (text) => text, toSnakeCase)
  const tree = readTree(composed, reader, findings)
  if (!tree) return undefined
  const placeOf: CheckContext['placeOf'] = (...path) => reader.placeOf(tree, path)
  const version =
    isMapping(tree.ignition) && tree.ignition.version instanceof SourceScalar ? tree.ignition.version.text : ''
  if (!('variant' in tree) && !/^3\.\d+\.\d+(-experimental)?$/.test(version)) {
    const problem = version === '' ? 'ignition.version is missing' : `Ignition ${version} is not supported`
    findings.error(placeOf('ignition', 'version'), `${problem}: write the config for version 3.0.0 or later`)
    return undefined
  }
  const ignition = validateTree(Ignition, { reader, tree, findings, explain: explainMisspelled })
  if (!ignition) return undefined
  const config = translateIgnition(ignition, { placeOf, findings, ...options })
  return { is: 'ignition' as const, config, remote: remoteResources(ignition) }
}

/** Undefined after an error. */
function readTree(composed: Composed, reader: TreeReader, findings: Findings): Mapping | undefined {
  const syntaxError = firstSyntaxError(composed)
  if (syntaxError) {
    findings.error(syntaxError.at, syntaxError.message)
    return undefined
  }
  const [document, second] = composed.documents
  if (second)
    findings.warn(
      startOf(composed, second.range[0]),
      'a second document begins here, and only the first is read: join them',
    )
  const tree: Tree = reader.read(document?.contents) ?? Object.create(null)
  if (isMapping(tree)) return tree
  findings.error(reader.placeOf(tree, []), notMappingMessage(tree))
  return undefined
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

interface Validation {
  readonly reader: TreeReader
  readonly tree: Mapping
  readonly findings: Findings
  readonly explain: typeof explainUnknown
}

/** Unknown keys are reported and removed, so that they do not mask other errors. */
function validateTree<T>(schema: z.ZodType<T>, validation: Validation): T | undefined {
  const { reader, tree, findings } = validation
  for (const issue of schema.safeParse(tree).error?.issues ?? []) {
    if (issue.code === 'unrecognized_keys') dropUnknown(schema, issue, validation)
    else findings.error(reader.placeOf(tree, issue.path), issue.message)
  }
  return schema.safeParse(tree).data
}

function dropUnknown(
  schema: z.ZodType,
  { path, keys }: z.core.$ZodIssueUnrecognizedKeys,
  { reader, tree, findings, explain }: Validation,
): void {
  const holder = path.reduce<unknown>((value, key) => (value as Record<PropertyKey, unknown>)[key], tree) as Mapping
  const section = path.filter((key) => typeof key === 'string').join('.')
  for (const key of keys) {
    findings.warn(reader.keyOf(holder, key), explain(section, key, allowedKeys(schema, path)))
    delete holder[key]
  }
}

function allowedKeys(root: z.ZodType, path: readonly PropertyKey[]): string[] {
  let schema: unknown = root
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
