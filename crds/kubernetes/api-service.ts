import * as z from 'zod'
import type { ApiObject, ObjectOf, Violation } from '../kind/kind.ts'
import { recordAt, recordsAt } from '../kind/record.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE } from './shared/columns.ts'
import { pathSegment } from './shared/names.ts'
import { CoreConditions } from './shared/references.ts'

export const APIService = defineBuiltIn({
  group: 'apiregistration.k8s.io',
  version: 'v1',
  kind: 'APIService',
  plural: 'apiservices',
  categories: ['api-extensions'],
  scope: 'Cluster',
  status: true,
  checkName: pathSegment,
  description: 'Registers an extension server for one version of an API group.',
  fields: () => ({
    spec: z
      .strictObject({
        group: z.string().optional(),
        version: z.string().optional(),
        service: z
          .strictObject({
            namespace: z.string().optional(),
            name: z.string().optional(),
            port: z.int().optional(),
          })
          .optional(),
        caBundle: z.string().optional(),
        insecureSkipTLSVerify: z.boolean().optional(),
        groupPriorityMinimum: z.int(),
        versionPriority: z.int(),
      })
      .optional(),
    status: z.strictObject({ conditions: CoreConditions.optional() }).optional(),
  }),
  columns: [
    {
      name: 'Service',
      type: 'string',
      jsonPath: '.spec.service',
      description: 'Service of the extension server.',
      cell: ({ spec }) => {
        const { namespace, name } = recordAt(spec, 'service') ?? {}
        return name === undefined ? 'Local' : `${String(namespace)}/${String(name)}`
      },
    },
    {
      name: 'Available',
      type: 'string',
      jsonPath: '.status.conditions',
      description: 'Whether the API is available, and if not, why.',
      cell: ({ status }) => {
        const found = recordsAt(status, 'conditions').find(({ type }) => type === 'Available')
        return found?.status === 'False' ? `False (${String(found.reason)})` : String(found?.status ?? 'Unknown')
      },
    },
    AGE,
  ],
  applyDefaults: (object) => {
    object.status ??= {}
    setDefaults(recordAt(recordAt(object, 'spec'), 'service'), { port: 443 })
  },
  check: ({ metadata, spec }) => {
    const { group = '', version = '' } = recordAt({ spec }, 'spec') ?? {}
    const name = `${String(version)}.${String(group)}`
    const message = `must be \`spec.version+"."+spec.group\`: ${JSON.stringify(name)}`
    return metadata.name === name ? [] : [{ path: ['metadata', 'name'], message }]
  },
  ratcheted: checkSpec,
  warn: ({ spec }) =>
    recordAt({ spec }, 'spec')?.group === 'metrics.k8s.io' && recordAt(spec, 'service')
      ? ['the API server serves metrics.k8s.io itself and does not call this Service; metrics-server is not needed']
      : [],
})
export type APIService = ObjectOf<typeof APIService>

function checkSpec(object: ApiObject): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  const service = recordAt(spec, 'service')
  const violations: Violation[] = []
  const check = (holds: unknown, field: string, message: string): void => {
    if (!holds) violations.push({ path: ['spec', ...field.split('.')], message })
  }
  const isUpTo = (value: unknown, most: number) => Number(value) > 0 && Number(value) <= most
  check(isUpTo(spec.groupPriorityMinimum, 20_000), 'groupPriorityMinimum', 'must be positive and less than 20000')
  check(isUpTo(spec.versionPriority, 1_000), 'versionPriority', 'must be positive and less than 1000')
  const { caBundle, insecureSkipTLSVerify: isInsecure } = spec
  if (service === undefined) {
    check(!caBundle, 'caBundle', 'local APIs may not have a caBundle')
    check(!isInsecure, 'insecureSkipTLSVerify', 'local APIs may not have insecureSkipTLSVerify')
    return violations
  }
  for (const field of ['namespace', 'name'])
    if (!service[field])
      violations.push({ path: ['spec', 'service', field], message: '', reason: 'FieldValueRequired' })
  check(isUpTo(service.port, 65_535), 'service.port', 'port is not valid: must be between 1 and 65535, inclusive')
  check(!(isInsecure && caBundle), 'insecureSkipTLSVerify', 'may not be true if caBundle is present')
  return violations
}
