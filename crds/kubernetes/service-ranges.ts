/** ServiceCIDR and IPAddress. They are only stored: a fleet has one Service range, and Services hold their addresses. */

import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import type { ApiObject, Kind, ObjectOf, Violation } from '../kind/kind.ts'
import { recordAt } from '../kind/record.ts'
import { immutable, present, type Rule, ruleTable } from './rules/table.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE, NONE } from './shared/columns.ts'
import { atomicList } from './shared/lists.ts'
import { StandardConditions } from './shared/references.ts'
import { violationIf } from './shared/violations.ts'
import { cell } from './storage.ts'

const COMMON = { group: 'networking.k8s.io', version: 'v1', scope: 'Cluster' } as const

export const ServiceCIDR = defineBuiltIn({
  ...COMMON,
  kind: 'ServiceCIDR',
  plural: 'servicecidrs',
  status: true,
  description: 'A range of cluster IPs. The one named kubernetes shows the range of the fleet; others are not used.',
  storedOnly: 'is stored, but has no effect: cluster IPs come only from the range that the fleet was created with',
  fields: () => ({
    spec: z.strictObject({ cidrs: atomicList(z.string()).optional().describe('One range for each IP family.') }),
    status: z.strictObject({ conditions: StandardConditions.optional() }).optional(),
  }),
  columns: [cell('CIDRs', '.spec.cidrs', 'Address ranges.', (object) => rangesOf(object).join(',')), AGE],
  applyDefaults: (object) => {
    object.status ??= {}
  },
  check: (object, previous) => [...checkRanges(object), ...(previous ? checkRangeUpdate(object, previous) : [])],
})
export type ServiceCIDR = ObjectOf<typeof ServiceCIDR>

function rangesOf(object: ApiObject): string[] {
  const ranges = recordAt(object, 'spec')?.cidrs
  return Array.isArray(ranges) ? ranges.map(String) : []
}

const IPv4 = z.ipv4()
const IPv6 = z.ipv6()
const Range = z.union([z.cidrv4(), z.cidrv6()])

/** Undefined if the text is not an address. */
function canonicalAddress(text: string): string | undefined {
  if (IPv4.safeParse(text).success) return text
  return IPv6.safeParse(text).success ? new URL(`http://[${text}]`).hostname.slice(1, -1) : undefined
}

/** The binary digits of a canonical address. */
function bitsOf(address: string): string {
  const binary = (radix: number, width: number) => (part: string) =>
    Number.parseInt(part, radix).toString(2).padStart(width, '0')
  if (!address.includes(':')) return address.split('.').map(binary(10, 8)).join('')
  const [head = '', tail = ''] = address
    .split('::')
    .map((half) => half.split(':').filter(Boolean).map(binary(16, 16)).join(''))
  return head + tail.padStart(128 - head.length, '0')
}

function checkRange(range: string): string | undefined {
  if (!Range.safeParse(range).success) return 'must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)'
  const [address = '', length] = range.split('/')
  const canonical = canonicalAddress(address) ?? address
  if (bitsOf(canonical).includes('1', Number(length))) return 'must not have bits set beyond the prefix length'
  return canonical === address ? undefined : `must be in canonical form ("${canonical}/${length}")`
}

const checkRangeList: Rule = (path, value) => {
  const ranges = Array.isArray(value) ? value.map(String) : []
  if (ranges.length === 0) return present(path, undefined, {})
  if (ranges.length > 2) return [{ path, message: 'may only hold up to 2 values' }]
  const families = new Set(ranges.map((range) => range.includes(':')))
  return [
    ...violationIf(
      path,
      families.size < ranges.length ? 'may specify no more than one range per IP family' : undefined,
    ),
    ...ranges.flatMap((range, at) => violationIf([...path, at], checkRange(range))),
  ]
}

const checkRanges = ruleTable({ 'spec.cidrs': checkRangeList })

/** A range of the second IP family may be added. */
function checkRangeUpdate(object: ApiObject, previous: ApiObject): Violation[] {
  const before = rangesOf(previous)
  const isKept = isDeepStrictEqual(rangesOf(object).slice(0, before.length), before)
  return violationIf(['spec', 'cidrs'], isKept ? undefined : 'field is immutable')
}

const IPAddress = defineBuiltIn({
  ...COMMON,
  kind: 'IPAddress',
  plural: 'ipaddresses',
  shortNames: ['ip'],
  description: 'An IP address and the object that uses it. Stored, but not used.',
  storedOnly: 'is stored, but has no effect: it does not reserve the address',
  fields: () => ({
    spec: z.strictObject({
      parentRef: z
        .strictObject({
          group: z.string().optional(),
          resource: z.string(),
          namespace: z.string().optional(),
          name: z.string(),
        })
        .optional()
        .describe('Object that uses the address.'),
    }),
  }),
  columns: [cell('ParentRef', '.spec.parentRef', 'Object that uses the address.', parentText), AGE],
  checkName: (name) => {
    const canonical = canonicalAddress(name)
    if (canonical === undefined) return 'must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)'
    return canonical === name ? undefined : `must be in canonical form ("${canonical}")`
  },
  check: (object, previous) => [...checkParent(object), ...immutable(object, previous, ['spec.parentRef'])],
})

const checkParent = ruleTable({
  'spec.parentRef': present,
  'spec.parentRef.resource': present,
  'spec.parentRef.name': present,
})

function parentText({ spec }: ApiObject): string {
  const parent = recordAt(spec, 'parentRef')
  if (parent === undefined) return NONE
  const resource = [parent.resource, parent.group].filter(Boolean).join('.').toLowerCase()
  return [resource, parent.namespace, parent.name].filter(Boolean).join('/')
}

export const SERVICE_RANGES: readonly Kind[] = [ServiceCIDR, IPAddress]
