import * as z from 'zod'
import type { ObjectOf, Violation } from '../kind/kind.ts'
import { StringMap } from '../kind/metadata.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE, countKeys } from './shared/columns.ts'
import {
  checkBase64,
  checkDataKeys,
  checkImmutable,
  checkSize,
  dataSizeBytes,
  removeLineBreaks,
} from './shared/data.ts'

export const ConfigMap = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'ConfigMap',
  plural: 'configmaps',
  shortNames: ['cm'],
  scope: 'Namespaced',
  description: 'Configuration data for units and pods, as key-value pairs.',
  fields: () => ({
    data: StringMap.optional().describe('Text values by key.'),
    binaryData: StringMap.optional().describe('Base64-encoded values by key. A key must not also appear in data.'),
    immutable: z.boolean().optional().describe('If true, the data cannot be changed.'),
  }),
  columns: [
    {
      name: 'Data',
      type: 'string',
      jsonPath: '.data',
      description: 'Number of keys.',
      cell: (object) => countKeys(object, 'data', 'binaryData'),
    },
    AGE,
  ],
  applyDefaults: ({ binaryData }) => removeLineBreaks(binaryData),
  check: (object, previous) => [
    ...checkBase64(object, 'binaryData'),
    ...checkDataKeys(object, ['data', 'binaryData']),
    ...checkBothMaps(object),
    // `[]` is how Kubernetes names the whole object here.
    ...checkSize(dataSizeBytes(object, 'data', 'utf8') + dataSizeBytes(object, 'binaryData', 'base64'), ['[]']),
    ...checkImmutable(object, previous, ['data', 'binaryData']),
  ],
})
export type ConfigMap = ObjectOf<typeof ConfigMap>

function checkBothMaps({ data, binaryData }: Record<string, unknown>): Violation[] {
  return Object.keys((binaryData ?? {}) as object)
    .filter((key) => Object.hasOwn((data ?? {}) as object, key))
    .map((key) => ({ path: [`data[${key}]`], value: key, message: 'duplicate of key present in binaryData' }))
}
