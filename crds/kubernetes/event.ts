import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import { USER_ACTION_SELECTOR_VALUE, USER_ACTION_SOURCE } from '../group.ts'
import { age } from '../kind/age.ts'
import type { ApiObject, Kind, ObjectOf, Violation } from '../kind/kind.ts'
import { recordAt } from '../kind/record.ts'
import { invalidIf, mandatory, present, qualifiedName, ruleTable } from './rules/table.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { textOr } from './shared/columns.ts'
import { pathSegment } from './shared/names.ts'
import { ObjectReference } from './shared/references.ts'
import { oneOf, required } from './shared/violations.ts'

const REFERENCE_FIELDS = ['kind', 'namespace', 'name', 'uid', 'apiVersion', 'resourceVersion', 'fieldPath']

const fields = {
  involvedObject: ObjectReference,
  reason: z.string().optional(),
  message: z.string().optional(),
  type: z.string().optional(),
  count: z.int().optional(),
  firstTimestamp: z.string().nullish(),
  lastTimestamp: z.string().nullish(),
  eventTime: z.string().nullish(),
  source: z.strictObject({ component: z.string().optional(), host: z.string().optional() }).optional(),
  action: z.string().optional(),
  related: ObjectReference.optional(),
  series: z.strictObject({ count: z.int().optional(), lastObservedTime: z.string().optional() }).optional(),
  reportingComponent: z.string().optional(),
  reportingInstance: z.string().optional(),
}

export const Event = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'Event',
  plural: 'events',
  shortNames: ['ev'],
  scope: 'Namespaced',
  description: 'A human-readable record of something that happened to an object.',
  selectableFields: [
    ...REFERENCE_FIELDS.map((field) => `involvedObject.${field}`),
    'reason',
    'reportingComponent',
    'source',
    'type',
  ],
  fieldAliases: { source: 'source.component|reportingComponent' },
  fieldValueAliases: { [`source=${USER_ACTION_SELECTOR_VALUE}`]: USER_ACTION_SOURCE },
  fields: () => fields,
  columns: [
    {
      name: 'Last Seen',
      type: 'string',
      jsonPath: '.lastTimestamp',
      description: 'Time since the last occurrence.',
      cell: (event, now) => age(text(lastSeen(event)), now),
    },
    { name: 'Type', type: 'string', jsonPath: '.type', description: 'Normal or Warning.' },
    { name: 'Reason', type: 'string', jsonPath: '.reason', description: 'Machine-readable cause.' },
    {
      name: 'Object',
      type: 'string',
      jsonPath: '.involvedObject.name',
      description: 'Object that the event is about.',
      cell: involved,
    },
    {
      name: 'Subobject',
      type: 'string',
      jsonPath: '.involvedObject.fieldPath',
      description: 'Affected part of the object.',
      priority: 1,
    },
    {
      name: 'Source',
      type: 'string',
      jsonPath: '.source.component',
      description: 'Component that reported the event.',
      priority: 1,
      cell: source,
    },
    { name: 'Message', type: 'string', jsonPath: '.message', description: 'Human-readable description.' },
    {
      name: 'First Seen',
      type: 'string',
      jsonPath: '.firstTimestamp',
      description: 'Time since the first occurrence.',
      priority: 1,
      cell: (event, now) => age(text(event.firstTimestamp ?? event.eventTime), now),
    },
    {
      name: 'Count',
      type: 'string',
      jsonPath: '.count',
      description: 'Number of occurrences.',
      priority: 1,
      cell: (event) => Number(recordAt(event, 'series')?.count ?? (event.count || 1)),
    },
    { name: 'Name', type: 'string', jsonPath: '.metadata.name', description: 'Name of the event.', priority: 1 },
  ],
  // Recorders derive an Event's name from its subject, whose name need not be a subdomain.
  checkName: pathSegment,
  check: checkNamespace,
})
export type Event = ObjectOf<typeof Event>

/** The fields that have different names in events.k8s.io/v1 and v1. */
const NAMES: ReadonlyMap<string, string> = new Map([
  ['regarding', 'involvedObject'],
  ['note', 'message'],
  ['reportingController', 'reportingComponent'],
  ['deprecatedSource', 'source'],
  ['deprecatedFirstTimestamp', 'firstTimestamp'],
  ['deprecatedLastTimestamp', 'lastTimestamp'],
  ['deprecatedCount', 'count'],
])
const NEWER_NAMES: ReadonlyMap<string, string> = new Map([...NAMES].map(([newer, older]) => [older, newer]))

const newer = (field: string) => NEWER_NAMES.get(field) ?? field

function renamed(event: ApiObject, names: ReadonlyMap<string, string>, apiVersion: string): ApiObject {
  const all = Object.entries(event).map(([field, value]) => [names.get(field) ?? field, value])
  return { ...(Object.fromEntries(all) as ApiObject), apiVersion }
}

const asV1 = (event: ApiObject) => renamed(event, NAMES, 'v1')

export const RecordedEvent = defineBuiltIn({
  group: 'events.k8s.io',
  version: 'v1',
  kind: 'Event',
  plural: 'events',
  shortNames: ['ev'],
  scope: 'Namespaced',
  description: 'The Events of v1, in the format of events.k8s.io.',
  view: {
    of: Event as unknown as Kind,
    allowsCreate: true,
    project: (event) => renamed(event, NEWER_NAMES, 'events.k8s.io/v1'),
    applyToSource: (_, event) => asV1(event),
  },
  selectableFields: [...REFERENCE_FIELDS.map((field) => `regarding.${field}`), 'reason', 'reportingController', 'type'],
  fields: () => Object.fromEntries(Object.entries(fields).map(([field, schema]) => [newer(field), schema])),
  columns: Event.columns.map(({ cell, ...column }) => ({
    ...column,
    jsonPath: column.jsonPath.replace(/\w+/, newer),
    ...(cell && { cell: (event: ApiObject, now: Date) => cell(asV1(event), now) }),
  })),
  check: (event, previous) => (previous === undefined ? checkRecorded(event) : []),
  ratcheted: ruleTable({
    reportingController: qualifiedName,
    'series.count': mandatory(invalidIf((count) => Number(count) < 2, 'should be at least 2')),
    'series.lastObservedTime': present,
  }),
})

const NEEDED = ['eventTime', 'reportingController', 'reportingInstance', 'action', 'reason']
const FORMER = ['deprecatedSource', 'deprecatedFirstTimestamp', 'deprecatedLastTimestamp', 'deprecatedCount']

function checkRecorded(event: ApiObject): Violation[] {
  return [
    ...NEEDED.filter((field) => !event[field]).map((field) => required(field)),
    ...FORMER.filter((field) => event[field] && !isDeepStrictEqual(event[field], {})).map((field) => ({
      path: [field],
      message: 'needs to be unset',
    })),
    ...oneOf(['type'], event.type, ['Normal', 'Warning']),
  ]
}

/** An Event is in the namespace of its object. Events of cluster-scoped objects must be in one of these. */
const CLUSTER_EVENT_NAMESPACES = ['default', 'kube-system']

function checkNamespace(event: ApiObject): Violation[] {
  const { namespace = '' } = event.metadata
  const about = recordAt(event, 'involvedObject')?.namespace ?? ''
  if (about === '' ? CLUSTER_EVENT_NAMESPACES.includes(namespace) : about === namespace) return []
  return [{ path: ['involvedObject', 'namespace'], value: about, message: 'does not match event.namespace' }]
}

function lastSeen(event: ApiObject): unknown {
  const series = recordAt(event, 'series')
  return series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp
}

function involved(event: ApiObject): string {
  const reference = event.involvedObject as { kind?: string; name?: string } | undefined
  const kind = reference?.kind?.toLowerCase() ?? ''
  return reference?.name ? `${kind}/${reference.name}` : kind
}

function source(event: ApiObject): string {
  const from = recordAt(event, 'source')
  const component = textOr(from?.component, textOr(event.reportingComponent, ''))
  const host = textOr(from?.host, textOr(event.reportingInstance, ''))
  return host === '' ? component : `${component}, ${host}`
}

function text(value: unknown): string | undefined {
  return typeof value === 'string' ? value : undefined
}
