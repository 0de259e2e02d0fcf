import * as z from 'zod'
import { defineBuiltIn, fill, recordAt } from './shared/built-in.ts'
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
  description: 'Registers an extension server for an API group. Stored, but requests are not proxied.',
  storedOnly: 'is stored, but API aggregation is not supported: the kinds of its group are not served',
  fields: {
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
  },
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
      description: 'Whether the API is available. Flotilla does not proxy to extension servers.',
      cell: () => 'False',
    },
    AGE,
  ],
  complete: (object) => {
    object.status ??= {}
    fill(recordAt(recordAt(object, 'spec'), 'service'), { port: 443 })
  },
  check: ({ metadata, spec }) => {
    const { group = '', version = '' } = recordAt({ spec }, 'spec') ?? {}
    const name = `${String(version)}.${String(group)}`
    const message = `must be \`spec.version+"."+spec.group\`: ${JSON.stringify(name)}`
    return metadata.name === name ? [] : [{ path: ['metadata', 'name'], message }]
  },
})
