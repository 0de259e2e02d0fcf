/**
 * Projects Subnets to flannel's keys (flannel's subnet/etcdv2). `/coreos.com/network/config` is the root range, and
 * `/coreos.com/network/subnets/10.1.5.0-24` is a lease. A lease's TTL is `status.expiry`; a lease without a TTL is a
 * reservation. JSON that has no Subnet field stays in the key until the object changes.
 */

import { type Subnet, Subnet as SubnetKind } from '../../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { isRecord } from '../../../../crds/kind/record.ts'
import { parseAddress, parseEnclosingRange, parseRange, rangeText } from '../../../../crds/subnet/ipv4-range.ts'
import { activeBackend, type Backend } from '../../../../lib/domain/network/backend.ts'
import { type Failure, failure, isFailure } from '../failure.ts'
import type { Fault, KeyClass, ProjectedNode, Projection } from './projection.ts'

const NETWORK = '/coreos.com/network'
const CONFIG = `${NETWORK}/config`
const SUBNETS = `${NETWORK}/subnets`
/** The name of a root Subnet created through this API, and the parent of leases created before any root. */
const ROOT_NAME = 'flannel'
/** An earlier time means that the TTL overflowed. */
const MIN_VALID_EXPIRY_MS = Date.UTC(2000)

export const FLANNEL: Projection = {
  kind: SubnetKind as Kind,
  directories: [NETWORK, SUBNETS],
  classify: classifyKey,
  toNodes: (object) => toNodes(object as unknown as Subnet),
  toObject,
  assignToMachine: (object, machineName) => {
    const { spec } = object as unknown as Subnet
    return spec.parent === undefined ? object : ({ ...object, spec: { ...spec, machineName } } as unknown as ApiObject)
  },
}

function classifyKey(key: string): KeyClass {
  if (key === CONFIG) return 'object'
  if (key.startsWith(`${CONFIG}/`)) return failure(104, CONFIG)
  if (!key.startsWith(`${SUBNETS}/`)) return 'plain'
  const [name = '', below] = key.slice(SUBNETS.length + 1).split('/', 2)
  if (parseRange(name, '-') === undefined)
    return failure(
      209,
      `"${name}" is not a valid subnet key: expected an IPv4 range such as 10.1.5.0-24, without host bits`,
    )
  return below === undefined ? 'object' : failure(104, `${SUBNETS}/${name}`)
}

function toNodes(object: Subnet): readonly ProjectedNode[] | Fault {
  const { spec, status } = object
  if (spec.cidr.includes(':')) return [] // flannel's v2 keys support only IPv4
  const range = parseRange(spec.cidr)
  if (range === undefined) return { fault: `spec.cidr "${spec.cidr}" is not an IPv4 range without host bits` }
  const expires = endOf(object)
  if (expires !== undefined && !(expires >= MIN_VALID_EXPIRY_MS))
    return { fault: `status.expiry "${status?.expiry}" is not a valid time` }
  const node =
    spec.parent === undefined
      ? { key: CONFIG, value: writeConfig(spec, activeBackend(object)), expires }
      : { key: `${SUBNETS}/${rangeText(range, '-')}`, value: writeLease(spec), expires }
  // Never publish a value that flanneld could not parse.
  const back = toObject(node, object as unknown as ApiObject, () => undefined)
  return isFailure(back) ? { fault: back.cause } : [node]
}

/** Returns NaN if the expiry is not a valid time. */
function endOf({ spec, status }: Pick<Subnet, 'spec' | 'status'>): number | undefined {
  return spec.reservation || status?.expiry === undefined ? undefined : Date.parse(status.expiry)
}

function toObject(
  node: ProjectedNode,
  current: ApiObject | undefined,
  nameAt: (key: string) => string | undefined,
): ApiObject | Failure {
  if (node.expires !== undefined && node.expires < MIN_VALID_EXPIRY_MS)
    return failure(202, 'the time to live is too long')
  try {
    const before = current as unknown as Subnet | undefined
    const next = node.key === CONFIG ? rootOf(node, before) : leaseOf(node, before, nameAt(CONFIG) ?? ROOT_NAME)
    return next as unknown as ApiObject
  } catch (error) {
    if (error instanceof InvalidFieldError) return failure(209, error.message)
    throw error
  }
}

function rootOf(node: ProjectedNode, current: Subnet | undefined): object {
  return assemble(current, ROOT_NAME, readConfig(node.value, current?.spec), node.expires)
}

function leaseOf(node: ProjectedNode, current: Subnet | undefined, root: string): object {
  const name = node.key.slice(SUBNETS.length + 1)
  const before = current?.spec ?? { cidr: name.replace('-', '/'), parent: root }
  const { reservation: _before, ...spec } = readLease(node.value, before)
  if (current !== undefined && endOf(current) === node.expires)
    return assemble(current, name, { ...spec, ...kept(before.reservation) }, node.expires)
  return assemble(current, name, node.expires === undefined ? { ...spec, reservation: true } : spec, node.expires)
}

const kept = (reservation: boolean | undefined) => (reservation === undefined ? {} : { reservation })

function assemble(
  current: Subnet | undefined,
  name: string,
  spec: Subnet['spec'],
  expires: number | undefined,
): object {
  const { apiVersion, kind } = SubnetKind
  const base = current ?? { apiVersion, kind, metadata: { name } }
  if (current !== undefined && endOf(current) === expires) return { ...base, spec }
  const { expiry: _before, ...rest } = current?.status ?? {}
  const status = expires === undefined ? rest : { ...rest, expiry: new Date(expires).toISOString() }
  const { status: _status, ...bare } = { status: undefined, ...base }
  return Object.keys(status).length === 0 ? { ...bare, spec } : { ...bare, spec, status }
}

type Spec = Subnet['spec']

const TYPES: readonly Backend['type'][] = ['vxlan', 'host-gw', 'alloc']
const MAC = /^[0-9a-f]{2}(?::[0-9a-f]{2}){5}$/i
const MAX_VNI = 16_777_215

/** Converts a Subnet spec to the JSON of flannel's subnet.Config. */
function writeConfig({ cidr, prefixLength, min, max }: Spec, backend: Backend): string {
  const { type, vni, port, directRouting } = backend
  return JSON.stringify({
    Network: cidr,
    SubnetLen: prefixLength,
    SubnetMin: addressOf(min),
    SubnetMax: addressOf(max),
    Backend: { Type: type, VNI: vni, Port: port, DirectRouting: directRouting },
  })
}

/** Fields that the configuration cannot express are kept from `before`. Throws `InvalidFieldError`. */
function readConfig(text: string, before: Spec | undefined): Spec {
  const config = JsonFields.parse(text)
  const network = config.text('Network') ?? config.refuse('Network', 'is required')
  const range =
    parseEnclosingRange(network) ?? config.refuse('Network', `"${network}" is not an IPv4 range such as 10.1.0.0/16`)
  const prefixLength = config.integer('SubnetLen', Math.max(1, range.length), 32)
  const min = readAddress(config, 'SubnetMin', before?.min)
  const max = readAddress(config, 'SubnetMax', before?.max)
  const backend = readConfigBackend(config.fields('Backend'), before?.backend)
  return present({ ...before, cidr: rangeText(range), prefixLength, min, max, backend })
}

function readConfigBackend(backend: JsonFields | undefined, before: Spec['backend']): Spec['backend'] {
  // Many cloud-configs write this key at every boot, which must not turn encryption off.
  if (before?.type === 'wireguard') return before
  const type = backend && readType(backend, 'Type')
  if (backend === undefined || type === undefined) return undefined
  const vni = backend.integer('VNI', 1, MAX_VNI)
  const port = backend.integer('Port', 1, 65_535)
  const directRouting = backend.flag('DirectRouting')
  const isDefault = type === 'vxlan' && vni === undefined && port === undefined && directRouting === undefined
  return before === undefined && isDefault ? undefined : present({ type, vni, port, directRouting })
}

function writeLease({ publicIP, vtepMAC, backend }: Spec): string {
  const data = vtepMAC === undefined && backend?.vni === undefined ? undefined : { VNI: backend?.vni, VtepMAC: vtepMAC }
  const type = backend?.type ?? defaultType(vtepMAC)
  return JSON.stringify({ PublicIP: publicIP, BackendType: type, BackendData: data })
}

/** Like `readConfig`. The range comes from the key. */
function readLease(text: string, before: Spec): Spec {
  const lease = JsonFields.parse(text)
  const publicIP = readAddress(lease, 'PublicIP', undefined)
  const isEncrypted = before.backend?.type === 'wireguard' && lease.text('BackendType') === 'wireguard'
  const type = isEncrypted ? 'wireguard' : readType(lease, 'BackendType')
  const data = lease.fields('BackendData')
  const vtepMAC = data?.text('VtepMAC')
  if (data && vtepMAC !== undefined && !MAC.test(vtepMAC)) data.refuse('VtepMAC', `"${vtepMAC}" is not a MAC address`)
  const vni = data?.integer('VNI', 1, MAX_VNI)
  const isDefault = before.backend === undefined && vni === undefined && type === defaultType(vtepMAC)
  const backend = type === undefined || isDefault ? undefined : present({ ...before.backend, type, vni })
  return present({ ...before, publicIP, vtepMAC, backend })
}

/** flannel's default up to version 0.10, equivalent to omitting the type. */
const FLANNEL_DEFAULT = 'udp'

/** The backend type of a lease whose object does not specify one. */
const defaultType = (vtepMAC: string | undefined) => (vtepMAC === undefined ? 'host-gw' : 'vxlan')

function readType(fields: JsonFields, name: string): Backend['type'] | undefined {
  const text = fields.text(name)
  if (text === undefined || text === '' || text === FLANNEL_DEFAULT) return undefined
  const known = TYPES.find((type) => type === text)
  return known ?? fields.refuse(name, `"${text}" is not one of ${TYPES.join(', ')}`)
}

/** A Subnet may give its bounds as ranges, but flannel expects their first address. */
function addressOf(text: string | undefined): string | undefined {
  return text?.split('/', 1)[0]
}

function readAddress(fields: JsonFields, name: string, before: string | undefined): string | undefined {
  const text = fields.text(name)
  if (text === undefined || text === '') return undefined
  if (parseAddress(text) === undefined) fields.refuse(name, `"${text}" is not an IPv4 address`)
  return addressOf(before) === text ? before : text
}

/** Drops undefined fields, which stored objects never have. */
function present<T extends object>(fields: T): { [K in keyof T]: Exclude<T[K], undefined> } {
  const defined = Object.entries(fields).filter(([, value]) => value !== undefined)
  return Object.fromEntries(defined) as { [K in keyof T]: Exclude<T[K], undefined> }
}

/**
 * Decodes JSON as Go's encoding/json does for flanneld: names are case insensitive, null means absent, and unknown
 * fields are ignored. Type errors are reported with their path.
 */
class InvalidFieldError extends Error {}

type Fields = Readonly<Record<string, unknown>>

class JsonFields {
  readonly #fields: Fields
  readonly #path: string

  private constructor(fields: Fields, path: string) {
    this.#fields = fields
    this.#path = path
  }

  /** Throws `InvalidFieldError` if `text` is not a JSON object. */
  static parse(text: string): JsonFields {
    let parsed: unknown
    try {
      parsed = JSON.parse(text)
    } catch {
      throw new InvalidFieldError('the value is not JSON')
    }
    if (!isRecord(parsed)) throw new InvalidFieldError('the value must be a JSON object')
    return new JsonFields(parsed, '')
  }

  text(name: string): string | undefined {
    return this.#read(name, 'a string', (value): value is string => typeof value === 'string')
  }

  flag(name: string): boolean | undefined {
    return this.#read(name, 'true or false', (value): value is boolean => typeof value === 'boolean')
  }

  integer(name: string, min: number, max: number): number | undefined {
    const isFit = (value: unknown): value is number => Number.isInteger(value) && within(Number(value), min, max)
    return this.#read(name, `an integer from ${min} to ${max}`, isFit)
  }

  fields(name: string): JsonFields | undefined {
    const value = this.#read(name, 'an object', isRecord)
    return value && new JsonFields(value, `${this.#path}${name}.`)
  }

  refuse(name: string, why: string): never {
    throw new InvalidFieldError(`${this.#path}${name}: ${why}`)
  }

  #read<T>(name: string, what: string, isFit: (value: unknown) => value is T): T | undefined {
    const value = this.#find(name)
    if (value === undefined || value === null) return undefined
    if (isFit(value)) return value
    return this.refuse(name, `must be ${what}`)
  }

  #find(name: string): unknown {
    if (Object.hasOwn(this.#fields, name)) return this.#fields[name]
    const key = Object.keys(this.#fields).find((each) => each.toLowerCase() === name.toLowerCase())
    return key === undefined ? undefined : this.#fields[key]
  }
}

function within(value: number, min: number, max: number): boolean {
  return value >= min && value <= max
}
