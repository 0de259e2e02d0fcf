/**
 * Renders a Unit into its unit file, user drop-ins and generated drop-ins, and detects missing sources. Pure: equal
 * units and sources yield equal files.
 */
import { quantityNumber } from '../../crds/kind/quantity.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import { CREDENTIAL_NAME, GENERATED_DROP_IN_PREFIX } from '../../crds/unit/unit-files.ts'
import { checkSupportsLimits, type Limits } from '../../crds/unit/unit-resources.ts'
import { combinedHash } from '../../lib/domain/workloads/unit-hash.ts'
import { unitNameOf } from './bound-units.ts'
import type { DropIn, UnitDriver, UnitFile } from './driver.ts'
import { withSortedDropIns } from './unit-directory.ts'
import { splitUnitName } from './unit-name.ts'

/** `sources` must contain every required value (see `missingSources`). Missing optional values are omitted. */
export function renderUnit(unit: Readonly<Unit>, sources: Sources, extra: readonly DropIn[] = []): UnitFile {
  const { content, dropIns = [], environment = [], credentials = [] } = unit.spec
  const name = unitNameOf(unit)
  const section = execSection(name) ?? 'Service'
  const all = [
    ...dropIns,
    ...environmentDropIn(section, environment, sources),
    ...credentialsDropIn(section, credentials, sources),
    ...limitsDropIn(name, unit.spec.resources?.limits),
    ...extra,
  ]
  if (all.length === 0) return { name, content }
  return { name, content, dropIns: all.map((dropIn) => ({ name: dropIn.name, content: dropIn.content })) }
}

/** Returns a message if the unit type or driver does not support a spec field. Does not inspect the files. */
export function unsupportedFields(unit: Readonly<Unit>, driver: UnitDriver['kind']): string | undefined {
  const { dropIns = [], environment = [], credentials = [] } = unit.spec
  const taken = dropIns.find(({ name }) => name.startsWith(GENERATED_DROP_IN_PREFIX))
  if (taken)
    return `the drop-in ${taken.name} uses the prefix ${GENERATED_DROP_IN_PREFIX}, which is reserved for the agent; rename it`
  const name = unitNameOf(unit)
  const isLimited = Object.keys(unit.spec.resources?.limits ?? {}).length > 0
  const unlimited = isLimited ? checkSupportsLimits(name) : undefined
  if (unlimited) return unlimited
  const odd = credentials.find((credential) => !CREDENTIAL_NAME.test(credential.name))
  if (odd) return `${JSON.stringify(odd.name)} is not a valid credential name: use letters, digits, '_', '-' and '.'`
  const field = environment.length > 0 ? 'environment' : credentials.length > 0 ? 'credentials' : undefined
  if (field && execSection(name) === undefined)
    return `spec.${field} applies only to units that run processes, which ${name} does not`
  if (credentials.length === 0 || driver === 'system') return undefined
  return 'spec.credentials requires the system instance of systemd: only it can decrypt credentials, which are never stored unencrypted'
}

/** The section that takes the environment and credentials, for each unit type that runs processes. */
const SECTIONS: Readonly<Record<string, string>> = {
  service: 'Service',
  socket: 'Socket',
  mount: 'Mount',
  swap: 'Swap',
}

function execSection(unitName: string): string | undefined {
  return SECTIONS[splitUnitName(unitName).type]
}

/** Looked up in namespace `default`. */
export interface Sources {
  /** The value, or why there is none. */
  configMapKey(
    name: string,
    key: string,
  ): { readonly value: string } | { readonly absent: Absence; readonly why?: string }
  /** The path of the encrypted value for the named credential, or why there is none. */
  secretKey(
    name: string,
    key: string,
    credential: string,
  ): { readonly blobPath: string } | { readonly absent: Absence | 'not-encrypted'; readonly why?: string }
}

/** `unknown`: the object has not been read yet. */
type Absence = 'unknown' | 'no-object' | 'no-key'

type EnvironmentVariable = NonNullable<Unit['spec']['environment']>[number]
type Credential = NonNullable<Unit['spec']['credentials']>[number]

export interface MissingSource {
  /** The reason of the Active condition. Defaults to ConfigMissing. */
  readonly reason?: 'StateMissing'
  /** Names the missing source and the next step. */
  readonly message: string
  /** The lookup is still in progress. */
  readonly isPending: boolean
}

/** Returns the first missing source that blocks the start. */
export function missingSources({ spec }: Readonly<Unit>, sources: Sources): MissingSource | undefined {
  for (const variable of spec.environment ?? []) {
    const { name, configMapKeyRef: ref } = variable
    const found = ref && sources.configMapKey(ref.name, ref.key)
    if (found && 'absent' in found && isNeeded(ref, found.absent))
      return describeMissingSource(`environment ${name}`, 'ConfigMap', ref, found)
    const wrong = validateEnvironmentValue(name, environmentValue(variable, sources) ?? '')
    if (wrong !== undefined) return { message: `the value of environment ${name} ${wrong}`, isPending: false }
  }
  for (const { name, secretKeyRef: ref } of spec.credentials ?? []) {
    const found = sources.secretKey(ref.name, ref.key, name)
    if ('absent' in found && isNeeded(ref, found.absent))
      return describeMissingSource(`credential ${name}`, 'Secret', ref, found)
  }
  return undefined
}

interface Reference {
  readonly name: string
  readonly key: string
  readonly optional?: boolean | undefined
}

/** An optional source may be omitted only when it is known to be absent. */
function isNeeded({ optional }: Reference, absent: Absence | 'not-encrypted'): boolean {
  return !optional || absent === 'unknown' || absent === 'not-encrypted'
}

function describeMissingSource(
  what: string,
  kind: 'ConfigMap' | 'Secret',
  { name, key }: Reference,
  { absent, why }: { readonly absent: Absence | 'not-encrypted'; readonly why?: string },
): MissingSource {
  const object = `${kind} default/${name}`
  const example = kind === 'Secret' ? 'secret generic' : 'configmap'
  const texts = {
    unknown: `${what} comes from ${object}, which could not be read${why ? `: ${why}` : ' yet'}`,
    'no-object': `${what} comes from ${object}, which does not exist: kubectl -n default create ${example} ${name} --from-literal=${key}=VALUE`,
    'no-key': `${what} comes from the key ${key} of ${object}, which has no such key: add the key, or make it optional`,
    'not-encrypted': `${what} comes from ${object}, and cannot be stored on this machine: ${why ?? 'not encrypted yet'}`,
  }
  return { message: texts[absent], isPending: absent === 'unknown' && why === undefined }
}

/** EnvironmentFile= overrides it, as it overrides every Environment=. */
const ENVIRONMENT_DROP_IN = 'zz-flotilla-environment.conf'

function environmentDropIn(
  section: string,
  variables: readonly EnvironmentVariable[],
  sources: Sources,
): readonly DropIn[] {
  const lines = variables.flatMap((variable) => {
    const value = environmentValue(variable, sources)
    return value === undefined ? [] : [`Environment=${quoteAssignment(variable.name, value)}\n`]
  })
  return lines.length === 0 ? [] : [{ name: ENVIRONMENT_DROP_IN, content: `[${section}]\n${lines.join('')}` }]
}

/** Undefined if the referenced source is absent. */
function environmentValue(variable: EnvironmentVariable, sources: Sources): string | undefined {
  const { value, configMapKeyRef: ref } = variable
  if (ref === undefined) return value ?? ''
  const found = sources.configMapKey(ref.name, ref.key)
  return 'value' in found ? found.value : undefined
}

const ESCAPES: Readonly<Record<string, string>> = {
  '\\': '\\\\',
  '"': '\\"',
  '%': '%%',
  '\n': '\\n',
  '\t': '\\t',
}

/**
 * Quotes `NAME=VALUE` as one word of an Environment= line: `%` is doubled and the escapes of systemd.syntax(7) apply.
 * `$` is not special there. The value must have passed `validateEnvironmentValue`.
 */
function quoteAssignment(name: string, value: string): string {
  return `"${name}=${value.replace(/[\\"%\n\t]/g, (char) => ESCAPES[char] ?? char)}"`
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: these are what systemd refuses (env_value_is_valid)
const CONTROL = /[\u0000-\u0008\u000b-\u001f\u007f]/
/** The kernel's MAX_ARG_STRLEN, which includes `NAME=` and the terminating NUL. */
const MAX_BYTES = 128 * 1024

/** Returns the reason if systemd would drop the variable, which it reports only in its log. */
export function validateEnvironmentValue(name: string, value: string): string | undefined {
  const control = CONTROL.exec(value)?.[0]
  if (control !== undefined)
    return `contains the control character 0x${control.charCodeAt(0).toString(16).padStart(2, '0')}; only line feeds and tabs are allowed, so pass it as a file`
  if (/\p{Surrogate}/u.test(value)) return 'is not valid Unicode'
  const bytes = Buffer.byteLength(`${name}=${value}`) + 1
  return bytes > MAX_BYTES ? `is ${bytes} bytes including its name; Linux allows at most ${MAX_BYTES}` : undefined
}

/** systemd decrypts the file into $CREDENTIALS_DIRECTORY, which is never on disk. */
const CREDENTIALS_DROP_IN = 'zz-flotilla-credentials.conf'

function credentialsDropIn(section: string, credentials: readonly Credential[], sources: Sources): readonly DropIn[] {
  const lines = credentials.flatMap(({ name, secretKeyRef: { name: secret, key } }) => {
    const found = sources.secretKey(secret, key, name)
    return 'blobPath' in found ? [`LoadCredentialEncrypted=${name}:${escapePath(found.blobPath)}\n`] : []
  })
  return lines.length === 0 ? [] : [{ name: CREDENTIALS_DROP_IN, content: `[${section}]\n${lines.join('')}` }]
}

/** systemd parses the value as one word and expands specifiers. */
export function escapePath(path: string): string {
  return path
    .replace(/%/g, '%%')
    .replace(/[\\\s"']/g, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`)
}

/**
 * The drop-in for `spec.resources.limits`. systemd applies changed limits at the next reload, without restarting the
 * unit. A removed limit reverts to the value in the unit file.
 */
export const LIMITS_DROP_IN = 'zz-flotilla-limits.conf'

/** Empty if the unit has no limits or its type supports none (`unlimitable`). */
export function limitsDropIn(unitName: string, limits: Limits | undefined): readonly DropIn[] {
  const lines = [
    ...line('CPUQuota', limits?.cpu, (cores) => `${percent(cores)}%`),
    ...line('MemoryMax', limits?.memory, wholeNumber),
    ...line('TasksMax', limits?.tasks, wholeNumber),
  ]
  if (lines.length === 0 || checkSupportsLimits(unitName) !== undefined) return []
  return [{ name: LIMITS_DROP_IN, content: `[${sectionOf(unitName)}]\n${lines.join('')}` }]
}

function line(option: string, quantity: string | number | undefined, write: (value: number) => string): string[] {
  return quantity === undefined ? [] : [`${option}=${write(quantityNumber(quantity))}\n`]
}

/** systemd accepts two decimal places and no quota of zero. */
function percent(cores: number): number {
  return Math.max(0.01, Math.round(cores * 10_000) / 100)
}

/** Avoids exponent notation, which systemd does not parse. */
function wholeNumber(value: number): string {
  return BigInt(Math.floor(Math.min(value, Number.MAX_SAFE_INTEGER))).toString()
}

function sectionOf(unitName: string): string {
  const { type } = splitUnitName(unitName)
  return `${type.charAt(0).toUpperCase()}${type.slice(1)}`
}

/** Hashes a unit file together with its drop-ins. */
export function filesHash(file: UnitFile): string {
  const { content, dropIns = [] } = withSortedDropIns(file)
  return combinedHash(content, dropIns.length === 0 ? [] : dropIns.map(({ name, content: text }) => [name, text]))
}
