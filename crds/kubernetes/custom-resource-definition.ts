/** Schema and validation of CustomResourceDefinition. The registry manages its lifecycle. */
import * as z from 'zod'
import type { ApiObject, ObjectOf, Violation } from '../kind/kind.ts'
import { isRecord, recordAt, recordsAt } from '../kind/record.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { CREATED_AT } from './shared/columns.ts'
import { atomicList } from './shared/lists.ts'
import { serviceName as dns1035 } from './shared/names.ts'
import { CoreConditions } from './shared/references.ts'
import { oneOf, required, violationIf } from './shared/violations.ts'

const Names = z.strictObject({
  plural: z.string().describe('Lowercase plural name, used in URLs.'),
  kind: z.string().describe('CamelCase name, used in manifests.'),
  singular: z.string().optional(),
  listKind: z.string().optional(),
  shortNames: atomicList(z.string()).optional(),
  categories: atomicList(z.string()).optional(),
})

const PrinterColumn = z.strictObject({
  name: z.string(),
  type: z.string().describe('integer, number, string, boolean or date.'),
  format: z.string().optional(),
  description: z.string().optional(),
  priority: z.int().optional(),
  jsonPath: z.string(),
})

const Subresources = z.strictObject({
  status: z.strictObject({}).optional(),
  scale: z
    .strictObject({
      specReplicasPath: z.string(),
      statusReplicasPath: z.string(),
      labelSelectorPath: z.string().optional(),
    })
    .optional(),
})

const Version = z.strictObject({
  name: z.string(),
  served: z.boolean(),
  storage: z.boolean(),
  deprecated: z.boolean().optional(),
  deprecationWarning: z.string().optional(),
  schema: z
    .strictObject({ openAPIV3Schema: z.record(z.string(), z.unknown()).optional() })
    .optional()
    .describe('Structural schema of the objects. Fields that it does not declare are pruned.'),
  subresources: Subresources.optional(),
  additionalPrinterColumns: atomicList(PrinterColumn).optional(),
  selectableFields: atomicList(z.strictObject({ jsonPath: z.string() })).optional(),
})

export const CustomResourceDefinition = defineBuiltIn({
  group: 'apiextensions.k8s.io',
  version: 'v1',
  kind: 'CustomResourceDefinition',
  plural: 'customresourcedefinitions',
  shortNames: ['crd', 'crds'],
  categories: ['api-extensions'],
  scope: 'Cluster',
  status: true,
  generation: true,
  unconditionalUpdate: false,
  description: 'Adds a kind to the API.',
  fields: () => ({
    spec: z.strictObject({
      group: z.string(),
      names: Names,
      scope: z.string().describe('Cluster or Namespaced.'),
      versions: atomicList(Version),
      conversion: z
        .strictObject({ strategy: z.string(), webhook: z.record(z.string(), z.unknown()).optional() })
        .optional(),
      preserveUnknownFields: z.boolean().optional(),
    }),
    status: z
      .strictObject({
        acceptedNames: Names.optional(),
        storedVersions: atomicList(z.string()).optional(),
        conditions: CoreConditions.optional(),
        observedGeneration: z.int().optional(),
      })
      .optional(),
  }),
  columns: [CREATED_AT],
  applyDefaults: completeDefinition,
  check: checkDefinition,
})
export type CustomResourceDefinition = ObjectOf<typeof CustomResourceDefinition>

function completeDefinition(object: ApiObject): void {
  const { spec } = object
  if (!isRecord(spec)) return
  setDefaults(spec, { conversion: { strategy: 'None' } })
  const names = recordAt(spec, 'names')
  const kind = names?.kind
  if (typeof kind === 'string') setDefaults(names, { singular: kind.toLowerCase(), listKind: `${kind}List` })
}

function checkDefinition(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  const names = recordAt(spec, 'names') ?? {}
  const wanted = `${names.plural}.${spec.group}`
  const violations: Violation[] = []
  if (object.metadata.name !== wanted)
    violations.push({ path: ['metadata', 'name'], message: 'must be spec.names.plural+"."+spec.group' })
  return [
    ...violations,
    ...checkGroup(spec.group),
    ...checkNames(names),
    ...oneOf(['spec', 'scope'], spec.scope, ['Cluster', 'Namespaced']),
    ...checkConversion(recordAt(spec, 'conversion') ?? {}),
    ...checkVersions(spec),
    ...checkFixed(spec, recordAt(previous, 'spec')),
  ]
}

function checkConversion({ strategy, webhook }: Record<string, unknown>): Violation[] {
  const path = ['spec', 'conversion']
  if (strategy === 'Webhook') {
    const needed = ['clientConfig', 'conversionReviewVersions'].filter((field) => !isRecord(webhook) || !webhook[field])
    return needed.map((field) => required(...path, 'webhook', field))
  }
  const message = 'should not be set when strategy is not set to Webhook'
  return [
    ...oneOf([...path, 'strategy'], strategy, ['None', 'Webhook']),
    ...(webhook === undefined ? [] : [{ path: [...path, 'webhook'], message, reason: 'FieldValueForbidden' as const }]),
  ]
}

function checkGroup(group: unknown): Violation[] {
  const labels = String(group).split('.')
  const message = labels.map(dns1035).find((problem) => problem !== undefined)
  if (message) return violationIf(['spec', 'group'], message)
  return labels.length > 1 ? [] : violationIf(['spec', 'group'], 'should be a domain with at least one dot')
}

function checkNames(names: Record<string, unknown>): Violation[] {
  const path = (field: string) => ['spec', 'names', field]
  const lower = (field: string) => violationIf(path(field), dns1035(String(names[field] ?? '').toLowerCase()))
  return [
    ...violationIf(path('plural'), dns1035(String(names.plural))),
    ...violationIf(path('singular'), dns1035(String(names.singular))),
    ...lower('kind'),
    ...lower('listKind'),
    ...(names.kind === names.listKind ? violationIf(path('listKind'), 'kind and listKind may not be the same') : []),
    ...(Array.isArray(names.shortNames) ? names.shortNames : []).flatMap((name, at) =>
      violationIf([...path('shortNames'), at], dns1035(String(name))),
    ),
  ]
}

function checkVersions(spec: Record<string, unknown>): Violation[] {
  const versions = recordsAt(spec, 'versions')
  const path = ['spec', 'versions']
  const names = versions.map(({ name }) => String(name))
  const violations = versions.flatMap((version, at) => [
    ...violationIf([...path, at, 'name'], dns1035(String(version.name))),
    ...(recordAt(recordAt(version, 'schema'), 'openAPIV3Schema') === undefined
      ? [required(...path, at, 'schema', 'openAPIV3Schema')]
      : []),
  ])
  const report = (message: string) => violations.push({ path, value: names, message })
  if (new Set(names).size < names.length) report('must contain unique version names')
  if (versions.filter(({ storage }) => storage === true).length !== 1)
    report('must have exactly one version marked as storage version')
  if (!versions.some(({ served }) => served === true)) report('must have at least one served version')
  return violations
}

/** These fields determine the storage keys of the objects. */
function checkFixed(spec: Record<string, unknown>, previous: Record<string, unknown> | undefined): Violation[] {
  if (previous === undefined) return []
  const changed = ['group', 'scope'].filter((field) => spec[field] !== previous[field])
  return changed.map((field) => ({ path: ['spec', field], message: 'field is immutable' }))
}
