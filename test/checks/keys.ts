/** Each `flotilla.dev/` key is spelled only in crds/keys. Comments, scripts, manifests and docs name only declared keys. */
import { FLOTILLA_KINDS } from '../../crds/index.ts'
import type { KeyDeclaration } from '../../crds/keys/declaration.ts'
import { findDeclarations, KEYS } from '../../crds/keys/index.ts'
import { INGRESS_PREFIX } from '../../crds/keys/ingress.ts'
import { OPTION_KEYS } from '../../lib/domain/ingress/annotations.ts'
import type { Outcome } from './check.ts'
import type { Source } from './sources.ts'

/** The keys in which components keep state on Flotilla's own kinds. New state goes into fields, so do not add to it. */
const STATE_ON_OWN_KINDS: ReadonlySet<string> = new Set([
  'flotilla.dev/applied-backend',
  'flotilla.dev/authorities',
  'flotilla.dev/boot',
  'flotilla.dev/default-policy-offered',
  'flotilla.dev/drain-request',
  'flotilla.dev/evict-from',
  'flotilla.dev/held-by',
  'flotilla.dev/host-addresses',
  'flotilla.dev/imported-snapshot',
  'flotilla.dev/instance-of',
  'flotilla.dev/moved-from',
  'flotilla.dev/moved-unready',
  'flotilla.dev/original-id',
  'flotilla.dev/pending-switch',
  'flotilla.dev/probe-changed',
  'flotilla.dev/public-address',
  'flotilla.dev/reboot',
  'flotilla.dev/reboot-blocked',
  'flotilla.dev/receipt',
  'flotilla.dev/recovered',
  'flotilla.dev/replica-ordinals',
  'flotilla.dev/replica-series',
  'flotilla.dev/rested-before',
  'flotilla.dev/separation',
  'flotilla.dev/source-digests',
  'flotilla.dev/source-manifests',
  'flotilla.dev/superseded-by',
  'flotilla.dev/update-awaited-pods',
  'flotilla.dev/update-drained',
  'flotilla.dev/update-postponed',
  'flotilla.dev/update-turn',
  'flotilla.dev/update-undo',
  'flotilla.dev/wanted-images',
  'flotilla.dev/wireguard',
  'ingress.flotilla.dev/ignore-firewall',
  'ingress.flotilla.dev/take-ports',
])

const OWN_KINDS: ReadonlySet<string> = new Set(FLOTILLA_KINDS.map(({ kind }) => kind))
/** The subdomains in the names of objects, such as `unit.flotilla.dev/web.service`. */
const RESOURCE_NAMES: ReadonlySet<string> = new Set(
  FLOTILLA_KINDS.flatMap(({ kind, plural }) => [kind.toLowerCase(), plural]),
)

/** A key or a prefix. After a slash, the domain is part of a path or a URL. */
const KEY = /(?<![\w./-])(?:(?<subdomain>[a-z-]{1,63})\.)?flotilla\.dev\/(?<name>(?:[\w-]{0,62}[a-zA-Z\d])?)/g
const ASSEMBLED_KEY = /\$\{(?:KEY_PREFIX\}|FLOTILLA(?:\.group)?\}\/(?!v1\b))[\w-]+/g
const ASSEMBLED_OPTION = /\$\{INGRESS_PREFIX\}(?=[a-z])/g
const COMMENT = /^\s*(?:\/\/|\/?\*)/

const isProgram = (path: string): boolean => /\.(?:tsx?|mjs)$/.test(path)
const isManual = (path: string): boolean =>
  path.endsWith('.md') && !path.startsWith('docs/design/') && path !== 'docs/reference/keys.md'

function listKeys(line: string): string[] {
  const isKey = ({ groups = {} }: RegExpExecArray): boolean =>
    groups.name !== 'v1' && !RESOURCE_NAMES.has(groups.subdomain ?? '')
  return [...line.matchAll(KEY)].filter(isKey).map(([key]) => key)
}

function checkMention(path: string, key: string): string[] {
  const isPrefix = /\/(?:NAME)?$/.test(key)
  if (isPrefix) return []
  const declarations = findDeclarations(key)
  const isUnknownOption = declarations[0]?.key === INGRESS_PREFIX && !OPTION_KEYS.has(key)
  if (declarations.length === 0 || isUnknownOption) return [`${key} is not declared in crds/keys`]
  const isPromised = !isManual(path) || declarations.some(({ isPublic }) => isPublic)
  return isPromised ? [] : [`${key} is internal; declare it with isPublic, or do not name it in the manual`]
}

function checkLine(path: string, line: string): string[] {
  const maySpellKeys = !isProgram(path) || path.startsWith('crds/keys/') || COMMENT.test(line)
  if (maySpellKeys) return listKeys(line).flatMap((key) => checkMention(path, key))
  const spelled = [...listKeys(line), ...(line.match(ASSEMBLED_KEY) ?? [])]
  const options = listKeys(line.replaceAll(ASSEMBLED_OPTION, INGRESS_PREFIX)).filter((key) => !spelled.includes(key))
  return [
    ...spelled.map((key) => `${key}: declare the key in crds/keys, and use its constant`),
    ...options.flatMap((key) => checkMention(path, key)),
  ]
}

function isStateOnOwnKind({ type, on, writers }: KeyDeclaration): boolean {
  return type === 'annotation' && !writers.includes('user') && on.some((kind) => OWN_KINDS.has(kind))
}

function checkOwnKinds(declarations: readonly KeyDeclaration[]): string[] {
  const added = declarations.filter(isStateOnOwnKind).filter(({ key }) => !STATE_ON_OWN_KINDS.has(key))
  return added.map(({ key, on }) => `${key}: new state on Flotilla's own kinds goes into a field of ${on.join(' or ')}`)
}

export function keyRules(sources: readonly Source[], declarations = KEYS): Outcome {
  const files = sources.filter(({ path }) => !path.startsWith('test/'))
  const inFiles = files.flatMap(({ path, text }) =>
    text
      .split('\n')
      .flatMap((line, index) => checkLine(path, line).map((problem) => `${path}:${index + 1}: ${problem}`)),
  )
  return { problems: [...inFiles, ...checkOwnKinds(declarations)], looked: `${declarations.length} keys` }
}
