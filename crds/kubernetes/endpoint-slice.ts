import { isIPv4, isIPv6 } from 'node:net'
import * as z from 'zod'
import type { ApiObject, ObjectOf, Violation } from '../kind/kind.ts'
import { StringMap } from '../kind/metadata.ts'
import { recordsAt } from '../kind/record.ts'
import { type AddressField, checkSpecialAddresses } from '../subnet/endpoint-address.ts'
import { isServerSlice, isWrittenByServers } from '../subnet/server-slices.ts'
import { checkEndpointSliceFields } from './rules/network.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { atomicList } from './shared/lists.ts'
import { dnsLabel } from './shared/names.ts'
import { ObjectReference } from './shared/references.ts'
import { checkPortNumber, oneOf, required, unsupported, violationIf } from './shared/violations.ts'

const HintTargets = atomicList(z.strictObject({ name: z.string() }))

const Endpoint = z.strictObject({
  addresses: atomicList(z.string()),
  conditions: z
    .strictObject({
      ready: z.boolean().optional(),
      serving: z.boolean().optional(),
      terminating: z.boolean().optional(),
    })
    .optional(),
  hostname: z.string().optional(),
  nodeName: z.string().optional(),
  zone: z.string().optional(),
  targetRef: ObjectReference.optional(),
  deprecatedTopology: StringMap.optional(),
  hints: z.strictObject({ forZones: HintTargets.optional(), forNodes: HintTargets.optional() }).optional(),
})

export const EndpointSlice = defineBuiltIn({
  group: 'discovery.k8s.io',
  version: 'v1',
  kind: 'EndpointSlice',
  plural: 'endpointslices',
  scope: 'Namespaced',
  generation: true,
  description: 'Network endpoints of a Service or of the API servers.',
  fields: () => ({
    addressType: z.string().describe('Type of the addresses: IPv4, IPv6 or FQDN.'),
    endpoints: atomicList(Endpoint).default([]),
    ports: atomicList(
      z.strictObject({
        name: z.string().default(''),
        protocol: z.string().default('TCP'),
        port: z.int().optional(),
        appProtocol: z.string().optional(),
      }),
    ).optional(),
  }),
  columns: [
    { name: 'AddressType', type: 'string', jsonPath: '.addressType', description: 'Type of the addresses.' },
    { name: 'Ports', type: 'string', jsonPath: '.ports', description: 'Ports of each endpoint.', cell: portsText },
    {
      name: 'Endpoints',
      type: 'string',
      jsonPath: '.endpoints',
      description: 'Addresses of the endpoints.',
      cell: addressesText,
    },
    AGE,
  ],
  check: (object, previous) => [
    ...(previous === undefined || previous.addressType === object.addressType
      ? []
      : violationIf(['addressType'], 'field is immutable')),
    ...checkSlice(object),
    ...(listsApiServers(object) ? [] : checkSpecialAddresses(addressesOf, object, previous)),
  ],
  ratcheted: checkEndpointSliceFields,
})
export type EndpointSlice = ObjectOf<typeof EndpointSlice>

const RULES: Readonly<Record<string, readonly [holds: (address: string) => boolean, message: string]>> = {
  IPv4: [isIPv4, 'must be an IPv4 address'],
  IPv6: [isIPv6, 'must be an IPv6 address'],
  FQDN: [
    (name) => name.includes('.') && name.split('.').every((label) => dnsLabel(label) === undefined),
    'should be a domain with at least two segments separated by dots',
  ],
}

/** An API server may listen on loopback. Agents never route a Service to such an address. */
function listsApiServers({ metadata }: ApiObject): boolean {
  if (metadata.namespace !== 'default') return false
  return isServerSlice(metadata) || metadata.name === 'kubernetes' || isWrittenByServers(metadata)
}

/** Omits addresses of the wrong type, which `checkSlice` reports. */
function addressesOf(slice: ApiObject): AddressField[] {
  const [isOfType] = RULES[String(slice.addressType)] ?? []
  return recordsAt(slice, 'endpoints').flatMap(({ addresses }, at) =>
    (Array.isArray(addresses) ? addresses : [])
      .map((address, index) => ({ path: ['endpoints', at, 'addresses', index], value: String(address) }))
      .filter(({ value }) => isOfType?.(value)),
  )
}

function checkSlice(slice: ApiObject): Violation[] {
  const type = String(slice.addressType ?? '')
  if (type === '') return [required('addressType')]
  const rule = RULES[type]
  if (rule === undefined) return [unsupported(['addressType'], Object.keys(RULES).sort())]
  return [
    ...recordsAt(slice, 'endpoints').flatMap(({ addresses }, at) => checkAddresses(addresses, at, rule)),
    ...checkPorts(recordsAt(slice, 'ports')),
  ]
}

function checkAddresses(addresses: unknown, at: number, [holds, message]: (typeof RULES)[string]): Violation[] {
  const path = ['endpoints', at, 'addresses']
  if (!Array.isArray(addresses) || addresses.length === 0)
    return [{ path, message: 'must contain at least 1 address', reason: 'FieldValueRequired' }]
  return addresses.flatMap((address, each) => (holds(String(address)) ? [] : violationIf([...path, each], message)))
}

function checkPorts(ports: readonly Record<string, unknown>[]): Violation[] {
  const names = new Set<unknown>()
  return ports.flatMap(({ name = '', protocol = 'TCP', port }, at) => {
    const path = (field: string) => ['ports', at, field]
    const isTaken = names.has(name)
    names.add(name)
    return [
      ...(name === '' ? [] : violationIf(path('name'), dnsLabel(String(name)))),
      ...(isTaken ? [{ path: path('name'), value: name, message: '', reason: 'FieldValueDuplicate' } as const] : []),
      ...oneOf(path('protocol'), protocol, ['SCTP', 'TCP', 'UDP']),
      ...(port === undefined ? [] : checkPortNumber(path('port'), port)),
    ]
  })
}

const UNSET = '<unset>'
const MAX_SHOWN = 3

function portsText(object: ApiObject): string {
  return summarize(recordsAt(object, 'ports').map(({ port, name }) => String(port ?? name ?? '*')))
}

function addressesText(object: ApiObject): string {
  return summarize(
    recordsAt(object, 'endpoints').flatMap(({ addresses }) => (Array.isArray(addresses) ? addresses.map(String) : [])),
  )
}

function summarize(texts: readonly string[]): string {
  if (texts.length === 0) return UNSET
  const more = texts.length > MAX_SHOWN ? ` + ${texts.length - MAX_SHOWN} more...` : ''
  return texts.slice(0, MAX_SHOWN).join(',') + more
}
