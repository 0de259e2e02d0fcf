/** Endpoints, the predecessor of EndpointSlice. */
import * as z from 'zod'
import type { ApiObject, ObjectOf, Path, Violation } from '../kind/kind.ts'
import { type Json, recordsAt } from '../kind/record.ts'
import { type AddressField, checkSpecialAddresses } from '../subnet/endpoint-address.ts'
import { checkEndpointsFields } from './rules/network.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE, NONE } from './shared/columns.ts'
import { atomicList } from './shared/lists.ts'
import { ObjectReference } from './shared/references.ts'
import { checkPortNumber, required } from './shared/violations.ts'

const text = z.string().optional()

const Addresses = atomicList(
  z.strictObject({ ip: z.string(), hostname: text, nodeName: text, targetRef: ObjectReference.optional() }),
).optional()

export const Endpoints = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'Endpoints',
  plural: 'endpoints',
  singular: 'endpoints',
  shortNames: ['ep'],
  scope: 'Namespaced',
  description: 'Network endpoints of a Service. The predecessor of EndpointSlice.',
  fields: () => ({
    subsets: atomicList(
      z.strictObject({
        addresses: Addresses,
        notReadyAddresses: Addresses,
        ports: atomicList(
          z.strictObject({ name: text, port: z.int(), protocol: z.string().default('TCP'), appProtocol: text }),
        ).optional(),
      }),
    ).optional(),
  }),
  columns: [
    {
      name: 'Endpoints',
      type: 'string',
      jsonPath: '.subsets',
      description: 'Addresses of the endpoints.',
      cell: endpointsText,
    },
    AGE,
  ],
  check: (object, previous) => [...checkSubsets(object), ...checkEndpointIPs(object, previous)],
  ratcheted: checkEndpointsFields,
})

function checkSubsets(object: ApiObject): Violation[] {
  return recordsAt(object, 'subsets').flatMap((subset, at) => {
    const path = ['subsets', at]
    const isEmpty = recordsAt(subset, 'addresses').length + recordsAt(subset, 'notReadyAddresses').length === 0
    return [
      ...(isEmpty ? [{ ...required(...path), message: 'must specify `addresses` or `notReadyAddresses`' }] : []),
      ...recordsAt(subset, 'ports').flatMap(({ port }, index) =>
        checkPortNumber([...path, 'ports', index, 'port'], port),
      ),
    ]
  })
}

function addressesOf(endpoints: ApiObject): { readonly path: Path; readonly address: Json }[] {
  return recordsAt(endpoints, 'subsets').flatMap((subset, at) =>
    ['addresses', 'notReadyAddresses'].flatMap((field) =>
      recordsAt(subset, field).map((address, index) => ({ path: ['subsets', at, field, index], address })),
    ),
  )
}

function checkEndpointIPs(object: ApiObject, previous: ApiObject | undefined): readonly Violation[] {
  // An API server may listen on loopback.
  if (object.metadata.namespace === 'default' && object.metadata.name === 'kubernetes') return []
  const ipsOf = (endpoints: ApiObject): AddressField[] =>
    addressesOf(endpoints).map(({ path, address }) => ({ path: [...path, 'ip'], value: String(address.ip) }))
  return checkSpecialAddresses(ipsOf, object, previous)
}

export type Endpoints = ObjectOf<typeof Endpoints>

function endpointsText(object: ApiObject): string {
  const all = recordsAt(object, 'subsets').flatMap((subset) => {
    const ips = recordsAt(subset, 'addresses').map(({ ip }) => String(ip))
    const ports = recordsAt(subset, 'ports').map(({ port }) => String(port))
    return ports.length === 0 ? ips : ports.flatMap((port) => ips.map((ip) => `${ip}:${port}`))
  })
  const more = all.length > 3 ? ` + ${all.length - 3} more...` : ''
  return all.length === 0 ? NONE : all.slice(0, 3).join(',') + more
}
