/**
 * What the sections of CoreOS' daemons mean here. etcd, fleet, flannel, locksmith and update-engine are parts of Flotilla, so
 * their settings say how the machine joins, how it is labelled, and what the fleet as a whole does. Pure.
 */
import type { CloudConfig } from './schema.ts'

export interface Parts {
  /** What admits the machine to its fleet: the URL of a token. */
  readonly discovery?: string | undefined
  readonly name?: string | undefined
  /** Where other machines reach it, or the interface that has the address. */
  readonly address?: string | undefined
  readonly interface?: string | undefined
  readonly labels: Readonly<Record<string, string>>
  /** For the whole fleet. */
  readonly reboots?: Reboots | undefined
  /** flannel's configuration, as JSON. */
  readonly network?: string | undefined
}

export interface Reboots {
  readonly strategy?: 'reboot' | 'etcd-lock' | 'off' | undefined
  readonly window?: { readonly start: string; readonly length: string } | undefined
}

type CoreOS = NonNullable<CloudConfig['coreos']>

/** Units of CoreOS that stand for parts of Flotilla: nothing of theirs is written or started. */
export const UNITS_OF_PARTS = [
  ...['etcd.service', 'etcd2.service', 'fleet.service', 'fleet.socket'],
  ...['flanneld.service', 'locksmithd.service', 'update-engine.service'],
]

/** They reboot machines for updates; without one of them none reboots. */
const REBOOTING = ['locksmithd.service', 'update-engine.service']

/** The settings that mean something here. */
const EFFECTIVE: Readonly<Record<string, readonly string[]>> = {
  etcd: ['discovery', 'name'],
  etcd2: ['discovery', 'name'],
  fleet: ['metadata', 'public_ip'],
  flannel: ['interface', 'public_ip'],
  locksmith: ['window_start', 'window_length'],
  update: ['reboot_strategy', 'group'],
}

const INSTEAD: Readonly<Record<string, string>> = {
  etcd: 'every machine answers the clients of etcd at http://127.0.0.1:4001 by itself',
  etcd2: 'every machine answers the clients of etcd at http://127.0.0.1:4001 by itself',
  fleet: 'the agent knows its servers from joining',
  flannel: 'the agent knows its servers from joining, and the network is that of the fleet',
  locksmith: 'an UpdatePolicy says who reboots when',
  update: 'an UpdatePolicy names the release to run',
}

/** Those of a section that change nothing; `message` says what does it instead. */
export function idleSettings(
  section: string,
  settings: object,
): { readonly first: string; readonly message: string } | undefined {
  const given = Object.entries(settings).flatMap(([key, value]) => (value ? [key] : []))
  const idle = given.filter((key) => !EFFECTIVE[section]?.includes(key))
  const [first] = idle
  if (first === undefined || EFFECTIVE[section] === undefined) return undefined
  const have = idle.length === 1 ? 'has' : 'have'
  return { first, message: `${idle.join(', ')} of ${section} ${have} no effect here: ${INSTEAD[section]}` }
}

/** As text; undefined where it is not given. */
export function settingOf(coreos: CoreOS, section: keyof CoreOS, key: string): string | undefined {
  const value = (coreos[section] as Readonly<Record<string, unknown>> | undefined)?.[key]
  return value ? String(value) : undefined
}

export function partsOf({ coreos = {} }: CloudConfig): Parts {
  const of = (section: keyof CoreOS, key: string) => settingOf(coreos, section, key)
  const group = of('update', 'group')
  return {
    discovery: of('etcd2', 'discovery') ?? of('etcd', 'discovery'),
    name: of('etcd2', 'name') ?? of('etcd', 'name'),
    address: of('fleet', 'public_ip') ?? of('flannel', 'public_ip'),
    interface: of('flannel', 'interface'),
    labels: {
      ...readMetadata(of('fleet', 'metadata') ?? '').labels,
      ...(group && { [`${PREFIX}/update-group`]: group }),
    },
    reboots: rebootsOf(coreos),
    network: networkOf(coreos),
  }
}

const PREFIX = 'flotilla.dev'

function rebootsOf({ update = {}, locksmith = {}, units = [] }: CoreOS): Reboots | undefined {
  const isOff = units.some(({ name = '', mask, command }) => REBOOTING.includes(name) && (mask || command === 'stop'))
  const strategy = update.reboot_strategy ?? (isOff ? 'off' : undefined)
  const { window_start: start, window_length: length } = locksmith
  const window = start && length ? { start, length } : undefined
  return strategy || window ? { strategy, window } : undefined
}

/** How a machine says for itself what only the whole fleet can do. */
export function labelsOfReboots({ strategy, window }: Reboots): Record<string, string> {
  return {
    ...(strategy && { [`${PREFIX}/reboot-strategy`]: strategy }),
    ...(window && { [`${PREFIX}/reboot-window`]: `${window.start}_${window.length}`.replaceAll(/[^\w.]+/g, '-') }),
  }
}

/** People put it into etcd with a drop-in of flanneld.service, before that starts. */
function networkOf({ units = [] }: CoreOS): string | undefined {
  const texts = units.flatMap(({ name, content, drop_ins = [] }) =>
    name === 'flanneld.service' ? [content, ...drop_ins.map((dropIn) => dropIn.content)] : [],
  )
  return texts.flatMap(
    (each) => /\/coreos\.com\/network\/config\s+(['"])(\{.{0,2000}\})\1/.exec(each?.text ?? '')?.[2] ?? [],
  )[0]
}

export const isLabel = (text: string): boolean => /^[a-z\d]([\w.-]{0,61}[a-z\d])?$/i.test(text)

/** `region=us,disk=ssd` as labels; `wrong` is the first pair that cannot be one. */
export function readMetadata(text: string): { labels: Record<string, string>; wrong: string | undefined } {
  const pairs = text
    .split(',')
    .map((pair) => pair.trim())
    .filter((pair) => pair !== '')
  const read = pairs.map((pair) => [pair, ...(/^([^=]+)=(.*)$/.exec(pair)?.slice(1) ?? [])] as const)
  const isFit = ([, key = '', value = '']: readonly string[]) => isLabel(key) && (value === '' || isLabel(value))
  return {
    labels: Object.fromEntries(read.filter(isFit).map(([, key = '', value = '']) => [key, value])),
    wrong: read.find((each) => !isFit(each))?.[0],
  }
}
