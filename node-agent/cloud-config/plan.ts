/** Plans the steps that apply a cloud-config, in the order that CoreOS uses. Pure. */
import { decodeContent } from './content.ts'
import { BUILT_IN_UNITS } from './daemon-settings.ts'
import { parseMode } from './permissions.ts'
import { type Addresses, PLACEHOLDERS } from './placeholders.ts'
import { type CloudConfig, isNetworkFile } from './schema.ts'

export interface FileStep {
  readonly do: 'file'
  readonly path: string
  readonly content: Buffer
  readonly mode: number
  /** In chown syntax. Defaults to root. */
  readonly owner?: string | undefined
  /** The unit that the file belongs to. */
  readonly unit?: string
}

type User = NonNullable<CloudConfig['users']>[number]
type Unit = NonNullable<NonNullable<CloudConfig['coreos']>['units']>[number]

export interface CommandStep {
  readonly do: 'command'
  readonly unit: string
  readonly command: NonNullable<Unit['command']>
}

export type Step =
  | { readonly do: 'hostname'; readonly name: string }
  | { readonly do: 'user'; readonly user: User & { readonly name: string } }
  /** Replaces the managed keys. */
  | { readonly do: 'keys'; readonly user: string; readonly keys: readonly string[] }
  | FileStep
  | { readonly do: 'mask'; readonly unit: string; readonly path: string }
  /** Removes a runtime mask. */
  | { readonly do: 'unmask'; readonly unit: string; readonly path: string }
  | { readonly do: 'enable'; readonly unit: string; readonly runtime: boolean }
  | CommandStep

/** The built-in administrator account of CoreOS. */
const CORE = 'core'
export const SUDOERS = '/etc/sudoers.d/core'
const SUDOERS_MODE = 0o440
const FILE_MODE = 0o644

export interface HostState {
  readonly hostname: string
  readonly addresses: Addresses
  /** The content of /etc/environment. */
  readonly environment: string
  /** The administrator groups of this host; undefined if `core` was not created by cloud-config. */
  readonly coreGroups?: readonly string[] | undefined
}

export function planCloudConfig(config: CloudConfig, known: HostState): Step[] {
  const units = (config.coreos?.units ?? []).filter(({ name = '' }) => !BUILT_IN_UNITS.includes(name))
  const files = [...filesOf(config), ...hostsFile(config, known.hostname), ...oemFile(config)]
  const environment = files.some(({ path }) => path === ENVIRONMENT) ? [] : environmentFile(known)
  return deduplicateFiles([
    ...(config.hostname === undefined ? [] : [{ do: 'hostname' as const, name: config.hostname }]),
    ...usersOf(config, known.coreGroups),
    ...files,
    ...environment,
    ...units.flatMap(unitFiles),
    ...networkRestart(units),
    ...units.flatMap(commandOf),
  ])
}

/** The last entry for a path wins, so that the file is not rewritten on every run. */
function deduplicateFiles(steps: readonly Step[]): Step[] {
  const last = new Map(steps.flatMap((step) => (step.do === 'file' ? [[step.path, step] as const] : [])))
  return steps.flatMap((step) => {
    const file = step.do === 'file' ? last.get(step.path) : step
    if (step.do === 'file') last.delete(step.path)
    return file ?? []
  })
}

/** Top-level keys belong to `core`, in addition to its keys under `users`. */
function usersOf({ users = [], ssh_authorized_keys: top }: CloudConfig, coreGroups: HostState['coreGroups']): Step[] {
  const named = users.flatMap(({ name, ...user }) => (name === undefined ? [] : [{ ...user, name }]))
  const isNamed = named.some(({ name }) => name === CORE)
  const all = top === undefined || isNamed ? named : [...named, { name: CORE }]
  const keysOf = ({ name, ssh_authorized_keys: own }: User): readonly string[] | undefined =>
    name === CORE && top !== undefined ? [...top, ...(own ?? [])] : own
  return [
    ...all.flatMap((user): Step[] =>
      user.name === CORE && coreGroups ? administrator(user, coreGroups) : [{ do: 'user', user }],
    ),
    ...all.flatMap((user): Step[] => {
      const keys = keysOf(user)
      return keys === undefined
        ? []
        : [{ do: 'keys', user: user.name, keys: [...new Set(keys.map((key) => key.trim()))] }]
    }),
  ]
}

/** The sudoers file comes first: it marks `core` as created by cloud-config, even if the run is interrupted. */
function administrator(user: User & { readonly name: string }, groups: readonly string[]): Step[] {
  const content = Buffer.from(`${CORE} ALL=(ALL) NOPASSWD: ALL\n`)
  return [
    { do: 'file', path: SUDOERS, content, mode: SUDOERS_MODE },
    { do: 'user', user: { ...user, groups: [...new Set([...groups, ...(user.groups ?? [])])] } },
  ]
}

function filesOf({ write_files: files = [] }: CloudConfig): FileStep[] {
  return files.map(
    ({ path = '', content, encoding, permissions, owner }): FileStep => ({
      do: 'file',
      path,
      content: decodeContent(content, encoding),
      mode: permissions === undefined ? FILE_MODE : parseMode(permissions),
      owner,
    }),
  )
}

function textFile(path: string, text: string, unit?: string): FileStep {
  return { do: 'file', path, content: Buffer.from(text), mode: FILE_MODE, ...(unit === undefined ? {} : { unit }) }
}

function hostsFile({ manage_etc_hosts: wanted, hostname }: CloudConfig, present: string): FileStep[] {
  return wanted === undefined ? [] : [textFile('/etc/hosts', `127.0.0.1 ${hostname ?? present}\n`)]
}

function oemFile({ coreos: { oem = {} } = {} }: CloudConfig): FileStep[] {
  if (!oem.id) return []
  const lines = Object.entries(oem).map(([key, value]) => `${key.toUpperCase()}=${JSON.stringify(value)}\n`)
  return [textFile('/etc/oem-release', lines.join(''))]
}

const ENVIRONMENT = '/etc/environment'

export const variableOf = (placeholder: string): string => `COREOS_${placeholder.toUpperCase()}`

/** Adds the address variables that CoreOS units read, preserving the rest of the file. */
function environmentFile({ addresses, environment }: { addresses: Addresses; environment: string }): FileStep[] {
  const missing = PLACEHOLDERS.filter(
    (name) => addresses[name] !== undefined && !new RegExp(`^${variableOf(name)}=`, 'm').test(environment),
  )
  if (missing.length === 0) return []
  const before = environment === '' || environment.endsWith('\n') ? environment : `${environment}\n`
  return [textFile(ENVIRONMENT, before + missing.map((name) => `${variableOf(name)}=${addresses[name]}\n`).join(''))]
}

const systemdDirectory = (isRuntime = false): string => (isRuntime ? '/run/systemd' : '/etc/systemd')

function unitFiles({ name = '', content, mask, runtime, enable, drop_ins = [] }: Unit): Step[] {
  const isNetwork = isNetworkFile(name)
  const path = `${systemdDirectory(runtime)}/${isNetwork ? 'network' : 'system'}/${name}`
  const dropIns = drop_ins.map(({ name: dropIn, content: text }) =>
    textFile(`${path}.d/${dropIn}`, text?.text ?? '', name),
  )
  if (mask) return [...dropIns, { do: 'mask', unit: name, path }]
  return [
    ...(content !== undefined ? [textFile(path, content.text, name)] : []),
    ...(content === undefined && runtime ? [{ do: 'unmask' as const, unit: name, path }] : []),
    ...dropIns,
    ...(enable && !isNetwork ? [{ do: 'enable' as const, unit: name, runtime: runtime ?? false }] : []),
  ]
}

function networkRestart(units: readonly Unit[]): Step[] {
  const isListed = units.some(({ name = '' }) => isNetworkFile(name))
  return isListed ? [{ do: 'command', unit: 'systemd-networkd.service', command: 'restart' }] : []
}

function commandOf({ name = '', command }: Unit): Step[] {
  return command === undefined || isNetworkFile(name) ? [] : [{ do: 'command', unit: name, command }]
}
