/**
 * Interprets the sections of the CoreOS daemons. Flotilla replaces etcd, fleet, flannel, locksmith and update-engine,
 * so their settings determine how the machine joins, its labels, and fleet-wide configuration. Pure.
 */
import { isIP } from 'node:net'
import { REBOOT_STRATEGY_LABEL, REBOOT_WINDOW_LABEL, UPDATE_GROUP_LABEL } from '../../crds/keys/machines.ts'
import { agentSettings, LISTEN_KEYS, startsFlannel } from './agent-settings.ts'
import { isReplaced, isUnitDisabled, networkIn, REBOOT_UNITS } from './daemon-units.ts'
import type { Provisioning } from './schema.ts'
import { entriesOf } from './unit-files.ts'

export interface DaemonSettings {
  /** The token URL with which the machine joins. */
  readonly discovery?: string | undefined
  readonly name?: string | undefined
  /** The advertised address, or the interface that has it. */
  readonly address?: string | undefined
  readonly interface?: string | undefined
  readonly labels: Readonly<Record<string, string>>
  /** Applies to the whole fleet. */
  readonly reboots?: RebootSettings | undefined
  /** flannel's configuration, as JSON. */
  readonly network?: string | undefined
  /** The file starts flanneld. */
  readonly needsNetwork?: true | undefined
  /** The update channel of the whole fleet. */
  readonly channel?: { readonly url: string; readonly name: string } | undefined
  /** By environment variable. */
  readonly agent: Readonly<Record<string, string>>
}

export interface RebootSettings {
  readonly strategy?: 'reboot' | 'etcd-lock' | 'off' | undefined
  readonly window?: { readonly start: string; readonly length: string } | undefined
}

type CoreOS = NonNullable<Provisioning['coreos']>

/** The settings that Flotilla honors. */
const EFFECTIVE: Readonly<Record<string, readonly string[]>> = {
  etcd: ['discovery', 'name', ...LISTEN_KEYS],
  etcd2: ['discovery', 'name', ...LISTEN_KEYS],
  fleet: ['metadata', 'public_ip'],
  flannel: ['interface', 'public_ip'],
  locksmith: ['window_start', 'window_length'],
  update: ['reboot_strategy', 'group', 'server'],
}

const REPLACEMENT_HINTS: Readonly<Record<string, string>> = {
  etcd: 'every machine already serves etcd clients at http://127.0.0.1:4001',
  etcd2: 'every machine already serves etcd clients at http://127.0.0.1:4001',
  fleet: 'the agent learns its servers when it joins',
  flannel: 'the agent learns its servers when it joins, and uses the fleet network',
  locksmith: 'an UpdatePolicy controls when machines reboot',
  update: 'an UpdatePolicy names the release to run',
}

/** Finds the settings of a section that have no effect. `message` names their replacement. */
export function ineffectiveSettings(
  section: string,
  settings: object,
): { readonly first: string; readonly message: string } | undefined {
  const given = Object.entries(settings).flatMap(([key, value]) => (value ? [key] : []))
  const idle = given.filter((key) => !EFFECTIVE[section]?.includes(key))
  const [first] = idle
  if (first === undefined || EFFECTIVE[section] === undefined) return undefined
  const have = idle.length === 1 ? 'has' : 'have'
  return { first, message: `${idle.join(', ')} of ${section} ${have} no effect here: ${REPLACEMENT_HINTS[section]}` }
}

/** The setting as a string, or undefined if unset. */
export function settingOf(coreos: CoreOS, section: keyof CoreOS, key: string): string | undefined {
  const value = (coreos[section] as Readonly<Record<string, unknown>> | undefined)?.[key]
  return value ? String(value) : undefined
}

export function readDaemonSettings(config: Provisioning): DaemonSettings {
  const { coreos = {} } = config
  const of = (section: keyof CoreOS, key: string) => settingOf(coreos, section, key)
  const group = of('update', 'group')
  const server = of('update', 'server')
  const nameOrAddress = of('flannel', 'interface')
  const isAddress = isIP(nameOrAddress ?? '') !== 0
  return {
    discovery: of('etcd2', 'discovery') ?? of('etcd', 'discovery'),
    name: of('etcd2', 'name') ?? of('etcd', 'name'),
    address: of('fleet', 'public_ip') ?? of('flannel', 'public_ip') ?? (isAddress ? nameOrAddress : undefined),
    interface: isAddress ? undefined : nameOrAddress,
    labels: {
      ...readMetadata(of('fleet', 'metadata') ?? '').labels,
      ...(group && { [UPDATE_GROUP_LABEL]: group }),
    },
    reboots: rebootsOf(coreos),
    network: networkOf(config),
    needsNetwork: startsFlannel(config) || undefined,
    channel: server === undefined || isOmahaUrl(server) ? undefined : { url: server, name: group ?? 'stable' },
    agent: agentSettings(config),
  }
}

/** The update servers of CoreOS and Flatcar speak Omaha, and offer releases of those systems. */
export const isOmahaUrl = (url: string): boolean => /\/v1\/update\/?$/.test(url)

function rebootsOf({ update = {}, locksmith = {}, units = [] }: CoreOS): RebootSettings | undefined {
  const isOff = units.some((unit) => REBOOT_UNITS.includes(unit.name ?? '') && isUnitDisabled(unit))
  const strategy = update.reboot_strategy ?? (isOff ? 'off' : undefined)
  const { window_start: start, window_length: length } = locksmith
  const window = start && length ? { start, length } : undefined
  return strategy || window ? { strategy, window } : undefined
}

/** The strategy `off` keeps the machine from rebooting. The other values are for selectors. */
export function rebootLabels({ strategy, window }: RebootSettings): Record<string, string> {
  return {
    ...(strategy && { [REBOOT_STRATEGY_LABEL]: strategy }),
    ...(window && { [REBOOT_WINDOW_LABEL]: `${window.start}_${window.length}`.replaceAll(/[^\w.]+/g, '-') }),
  }
}

/** Extracts the configuration that a unit, usually a drop-in of flanneld.service, writes to etcd. */
function networkOf(config: Provisioning): string | undefined {
  if (!isReplaced(config, 'flanneld.service')) return undefined
  return (config.coreos?.units ?? [])
    .flatMap((unit) => [unit, ...(unit.drop_ins ?? [])])
    .flatMap(({ content }) => entriesOf(content?.text ?? ''))
    .flatMap(({ value }) => networkIn(value) ?? [])[0]
}

export const isLabel = (text: string): boolean => /^[a-z\d]([\w.-]{0,61}[a-z\d])?$/i.test(text)

/** Parses `region=us,disk=ssd` into labels. `wrong` is the first invalid pair. */
export function readMetadata(text: string): { labels: Record<string, string>; wrong: string | undefined } {
  const pairs = text
    .split(',')
    .map((pair) => pair.trim())
    .filter((pair) => pair !== '')
  const read = pairs.map((pair) => [pair, ...(/^([^=]+)=(.*)$/.exec(pair)?.slice(1) ?? [])] as const)
  const isSameFamily = ([, key = '', value = '']: readonly string[]) => isLabel(key) && (value === '' || isLabel(value))
  return {
    labels: Object.fromEntries(read.filter(isSameFamily).map(([, key = '', value = '']) => [key, value])),
    wrong: read.find((each) => !isSameFamily(each))?.[0],
  }
}
