/** The rules for arguments that name objects: `KIND NAME` as two words, and a namespace that conflicts with `-n`. */
import type { Command } from 'commander'
import { checkUnitName } from '../../../crds/unit/unit-name.ts'
import { knownType } from '../../../lib/client/resources.ts'
import type { Io } from '../terminal/io.ts'

/** They have `--namespace`, but their arguments follow kubectl's grammar or name no object. */
const WITHOUT_REFERENCES = [
  'apply',
  'get',
  'watch',
  'delete',
  'user create',
  'image load',
  'image list',
  'image remove',
]

/** In release 0.3.0, these commands let a reference override `-n`, and scripts may rely on that. */
const REFERENCE_OVERRIDES = [
  ...['history', 'undo', 'top', 'expose'],
  ...['volume list', 'volume backup', 'volume restore', 'volume discard', 'volume move'],
]

/** Applies to every command with `--namespace`. Call it after all commands are defined. */
export function addReferenceRules(parent: Command, io: Io, prefix = ''): void {
  for (const command of parent.commands) {
    const path = `${prefix}${command.name()}`
    addReferenceRules(command, io, `${path} `)
    const hasNamespace = command.options.some(({ long }) => long === '--namespace')
    if (!hasNamespace || WITHOUT_REFERENCES.includes(path)) continue
    if (!command.registeredArguments.some(({ variadic }) => variadic)) joinExcessArgument(command)
    command.hook('preAction', () => checkNamespaces(command, io, REFERENCE_OVERRIDES.includes(path)))
  }
}

/** Whether the words can be read as `KIND NAME…`, with a kind that needs no discovery. */
export function startsWithKind([kind = '', ...names]: readonly string[]): boolean {
  return knownType(kind) !== undefined && names.length > 0 && !names.some((name) => name.includes('/'))
}

/** Converts `KIND NAME…` to `KIND/NAME…`, and returns other words unchanged. */
export function joinKind(words: readonly string[]): readonly string[] {
  const [kind, ...names] = words
  return startsWithKind(words) ? names.map((name) => `${kind}/${name}`) : words
}

/** With a fixed number of arguments, one more can only mean `KIND NAME`. */
function joinExcessArgument(command: Command): void {
  const parseOptions = command.parseOptions.bind(command)
  command.parseOptions = (words) => {
    const { operands, unknown } = parseOptions(words)
    const [kind = '', name = '', ...rest] = operands
    const hasOneMore = operands.length === command.registeredArguments.length + 1
    const isUnitName = checkUnitName(kind) === undefined
    const isPair = hasOneMore && !isUnitName && !kind.includes('/') && !name.includes('/')
    return { operands: isPair ? [`${kind}/${name}`, ...rest] : operands, unknown }
  }
}

function checkNamespaces(command: Command, io: Io, mayOverride: boolean): void {
  const { namespace } = command.opts<{ namespace?: string }>()
  if (!namespace) return
  const references: string[] = [command.processedArgs[0] ?? []].flat()
  for (const reference of references) {
    const parts = reference.split('/')
    const ownNamespace = parts.length === 3 ? parts[1] : undefined
    if (!ownNamespace || ownNamespace === namespace) continue
    const conflict = `"${reference}" is in the namespace "${ownNamespace}", but --namespace is "${namespace}"`
    if (mayOverride) io.stderr.write(`warning: ${conflict}; using "${ownNamespace}"\n`)
    else command.error(`error: ${conflict}; specify only one of them`)
  }
}
